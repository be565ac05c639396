/** Runs the commands that the deployment pages print. */
import { readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { blocksOf } from '../../project/docs/page.ts'
import { Cli, type CliOptions } from '../../support/cli.ts'
import { until } from '../../support/until.ts'

/** Returns the commands of the block `sh recipe NAME` in `docs/PAGE.md`. */
export function recipe(page: string, name: string): string {
  const blocks = blocksOf(readFileSync(new URL(`../../../docs/${page}.md`, import.meta.url), 'utf8'))
  const block = blocks.find(({ words }) => words.join(' ') === `recipe ${name}`)
  if (block === undefined) throw new Error(`recipe ${name} not found in docs/${page}.md`)
  return block.text
}

/** Resolves with the trimmed output of a script. Rejects with all its output if it fails. */
export async function shell(script: string, options: CliOptions, launcher: readonly string[] = []): Promise<string> {
  const bash = [...launcher, 'bash', '-eo', 'pipefail', '-c']
  const { code, stdout, stderr } = await new Cli([script], options, bash).exited()
  if (code !== 0) throw new Error(`exit code ${code} of:\n${script}\n${stdout}${stderr}`)
  return stdout.trim()
}

/** Repeats a command until it succeeds and its output matches. The pauses are long, because commands are costly. */
export async function untilOutput(run: () => Promise<string>, pattern: RegExp): Promise<string> {
  let last: string | Error = ''
  const matches = async () => {
    last = await run().catch((error) => error)
    return (typeof last === 'string' && pattern.test(last)) || pause(4000, false)
  }
  await until(matches, String(pattern), 180_000).catch(({ message }) => {
    throw new Error(`${message}, got ${last}`)
  })
  return last
}
