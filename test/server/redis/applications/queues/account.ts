/** The outcomes of a queue's jobs, according to the application's output (see jobs.mjs). */
export class Account {
  readonly #added = new Set<string>()
  /** How often each was done. */
  readonly #done = new Map<string, number>()
  /** The jobs that the library reported as retried. */
  readonly #again = new Set<string>()
  /** How often a worker took a job and never got it. */
  taken = 0
  #read = 0

  /** Reads what is new in the output of the program. */
  read(output: string): void {
    const end = output.lastIndexOf('\n') + 1
    for (const line of output.slice(this.#read, end).split('\n')) {
      const [what, id = ''] = line.split(' ')
      if (what === 'added') this.#added.add(id)
      if (what === 'again') this.#again.add(id)
      if (what === 'taken') this.taken++
      if (what !== 'done') continue
      this.#done.set(id, (this.#done.get(id) ?? 0) + 1)
    }
    this.#read = end
  }

  get done(): number {
    return this.#done.size
  }

  get again(): number {
    return this.#again.size
  }

  /** Jobs that the queue has accepted, and that were not done. */
  get open(): string[] {
    return [...this.#added].filter((id) => !this.#done.has(id))
  }

  /** Jobs that ran more than once, although the library reported no retry. */
  get twice(): string[] {
    return [...this.#done].flatMap(([id, times]) => (times > 1 && !this.#again.has(id) ? [id] : []))
  }
}
