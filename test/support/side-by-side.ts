import { suite } from './suite.ts'

type Body = () => unknown

export interface SideBySide {
  (name: string, body: Body): void
  after(hook: Body): void
  run(): void
}

/**
 * A suite for tests that mostly wait: they run concurrently, `lanes` at a time, in order. Each passes or fails
 * independently.
 */
export function sideBySide(title: string, lanes = 3): SideBySide {
  const test = suite(title)
  const waiting: (() => Promise<void>)[] = []
  const work = async () => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) await next()
  }
  test.before(() => {
    for (let lane = 0; lane < lanes; lane++) void work()
  })
  const add = (name: string, body: Body) => {
    const end = new Promise<void>((resolve, reject) => {
      waiting.push(async () => {
        try {
          await body()
          resolve()
        } catch (error) {
          reject(error)
        }
      })
    })
    // A test may fail before its turn to be reported.
    end.catch(() => {})
    test(name, () => end)
  }
  return Object.assign(add, {
    after: (hook: Body) => test.after(async () => void (await hook())),
    run: test.run,
  })
}
