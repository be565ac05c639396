/**
 * This detector runs one story of `test/verify/epochs`. Prints what it found as JSON; exits with 1 if it found
 * something, with 0 if not.
 */
import { parseArgs } from 'node:util'
import { STORIES } from '../../epochs/stories.ts'

const { values } = parseArgs({
  options: { story: { type: 'string', default: '' }, minutes: { type: 'string', default: '1' } },
})

const story = STORIES[values.story] as () => Promise<void>
const failure = await story().then(
  () => null,
  (error) => `${error}`,
)
console.log(JSON.stringify({ verdict: failure?.split('\n')[0] ?? 'no violation', effort: '1 story' }))
process.exit(failure === null ? 0 : 1)
