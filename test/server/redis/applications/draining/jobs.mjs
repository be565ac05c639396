/** What the JavaScript programs of this directory share. See draining.slow.test.ts for their arguments and output. */

export const [mode, port] = [process.argv[2], Number(process.argv[3])]
export const payload = 'x'.repeat(Number(process.env.JOB_BYTES))

const say = (line) => process.stdout.write(`${line}\n`)
const failed = new Set()

/** Adds jobs, ten at a time, until the cluster is full. */
export async function fill(add) {
  let last = 0
  const addAll = async () => {
    try {
      for (;;) {
        const id = ++last
        await add(id)
        say(`added ${id}`)
      }
    } catch (error) {
      if (!error.message.includes('OOM')) throw error
    }
  }
  await Promise.all(Array.from({ length: 10 }, addAll))
}

/** The work of a job. Every tenth job fails once. */
export async function perform({ data: { id } }) {
  if (id % 10 === 0 && !failed.delete(id)) {
    failed.add(id)
    throw new Error('the first attempt fails')
  }
  say(`done ${id}`)
}
