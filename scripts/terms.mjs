/**
 * Fails if a file uses a word for which this field has a standard term (docs/glossary.md): exits with 1, and prints
 * each such word with its replacement. It reads whole files, so it covers prose, messages, comments and identifiers.
 * A line that must keep a word, such as a label that seeds random numbers, says why in a `terms-ignore:` comment.
 * `node scripts/terms.mjs [FILE…]`; without files, it checks those that git tracks.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { dirname, join, relative, sep } from 'node:path'
import { fileURLToPath } from 'node:url'

/**
 * Only words without a second, legitimate meaning belong here: "level", "image" and "held" need a reviewer. A third
 * element limits an entry to the folders in which the word cannot have the meaning that the glossary gives it.
 */
const REPLACEMENTS = [
  ['(un)?answer(s|ed|ing|er)?', 'response, reply, result or acknowledge'],
  ['lifetimes?', 'TTL'],
  ['laps(e|es|ed|ing)', 'expire'],
  ['found(ing|ers?)', 'bootstrap, initial member'],
  ['(un)?damag(e|ed|ing)', 'corrupt'],
  ['joiners?', 'learner'],
  ['givers?|askers?', 'sender, receiver'],
  ['practis(e|es|ed|ing)', 'warm up'],
  ['(takes?|taken|taking|took) back', 'roll back'],
  ['anew', 'again'],
  ['strangers?', 'unauthenticated connection'],
  ['lookers?', 'observer'],
  ['cramped', 'reply too large'],
  ['patience', 'timeout'],
  ['gatherings?', 'batching'],
  ['brak(e|es|ed|ing)', 'throttle'],
  ['hunt(s|ed|ing|ers?)?', 'kill (a mutant), detector'],
  ['excus(e|es|ed|ing)', 'exemption, relaxation'],
  ['whole numbers?', 'integer'],
  ['clients? of redis', 'Redis client'],
  ['protocol of redis', 'RESP'],
  ['valves?', 'proxy'],
  ['(client|library) links?', 'connection'],
  ['(?<!@)links?', 'connection', /src\/client\//],
  ['(?<!@)links?', 'step (of a chain)', /src\/consensus\/execution\//],
  ['(?<!in a )rows?', 'definition (of a command)', /src\/(store|server\/redis(?!\/pubsub))\//],
  ['session tables?', 'session registry'],
  ['(?<!hash |command )tables?', 'keyspace', /src\/store\/keyspace\//],
  ['he|his|him|somebody|nobody|whoever', 'the name of the actor: the client, the operator, the replica'],
].map(([words, term, folders]) => ({
  pattern: new RegExp(`(?<![a-z])(${words.replaceAll(' ', '[ _-]')})(?![a-z])`, 'g'),
  term,
  folders,
}))

const EXEMPT = [
  // These two must spell the rejected words.
  /^(scripts\/terms\.mjs|test\/project\/scripts\/terms\.test\.ts)$/,
  // These are not written by hand, or pin the output of other programs.
  /^(LICENSE$|bench\/results\/)|\/generated\/|package-lock\.json$|\.(png|backup|br)$/,
]

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const given = process.argv.slice(2)
const files = given.length > 0 ? given : tracked().map((path) => join(root, path))
if (files.length === 0) throw new Error('no file to check')

for (const file of files) {
  const path = relative(root, file).replaceAll(sep, '/')
  const replacements = REPLACEMENTS.filter(({ folders }) => folders?.test(path) ?? true)
  for (const [i, line] of readFileSync(file, 'utf8').split('\n').entries()) {
    if (line.includes('terms-ignore:')) continue
    const words = line.replaceAll(/(?<=[a-z\d])(?=[A-Z])/g, ' ').toLowerCase()
    for (const { pattern, term } of replacements) {
      for (const [word] of words.matchAll(pattern)) {
        console.log(`${relative('', file)}:${i + 1}: "${word}": use ${term}`)
        process.exitCode = 1
      }
    }
  }
}

function tracked() {
  const paths = execFileSync('git', ['ls-files', '-z'], { cwd: root, encoding: 'utf8' }).split('\0')
  return paths.filter((path) => path !== '' && !EXEMPT.some((pattern) => pattern.test(path)))
}
