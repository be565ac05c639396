import { EpaxosError } from '../../../core/base/errors.ts'
import type { Core } from '../../../core/protocol/core.ts'
import { type Action, linkOf, type Rule, readLink, type Setup } from '../actions.ts'
import { openLab, PlaygroundRun } from '../run.ts'
import { type Acts, type Chapter, playBeats } from './chapter.ts'
import { CHAPTERS } from './index.ts'

/** The user's position in the chapters and runs. */
export class Tour {
  /** Null in the sandbox. */
  chapter: Chapter | null = null
  /** The last beat that was shown. */
  beat = 0
  /** Whether the user has acted in the chapter's run. */
  isTakenOver = false
  /** The remaining actions of the current beat; {@link go} performs them one by one. */
  readonly pending: Action[] = []
  run!: PlaygroundRun
  readonly #cores: Readonly<Record<Rule, typeof Core>>
  readonly #runs = new Map<string, PlaygroundRun>()
  /** The actions of the beats from `#first` on. */
  #acts: Acts = []
  #first = 0

  constructor(cores: Readonly<Record<Rule, typeof Core>>) {
    this.#cores = cores
  }

  /** The URL fragment for the current view. */
  get link(): string {
    if (this.chapter === null || this.isTakenOver) return linkOf(this.run.lab.setup, this.run.actions)
    return this.beat === 0 ? this.chapter.name : `${this.chapter.name}.${this.beat + 1}`
  }

  /** Opens a link and resolves with null. If it is invalid, opens the first chapter and resolves with a message. */
  async open(link: string): Promise<string | null> {
    try {
      const [name, beat = '1'] = link.split('.')
      const chapter = link === '' ? CHAPTERS[0] : CHAPTERS.find((one) => one.name === name)
      if (chapter === undefined) await this.begin(readLink(link))
      else await this.goTo(chapter, /^\d{1,2}$/.test(beat) ? Number(beat) - 1 : 0)
      return null
    } catch (error) {
      if (!(error instanceof EpaxosError) || link === '') throw error
      await this.open('')
      return error.message
    }
  }

  /** Starts a sandbox run with these actions. Rejects with an `EpaxosError` if one is impossible. */
  async begin({ setup, actions = [] }: { readonly setup: Setup; readonly actions?: readonly Action[] }): Promise<void> {
    const run = await this.#runOf(setup)
    run.replace(actions)
    this.#show(run, null)
  }

  /** Jumps to the end of a beat of the chapter. */
  async goTo(chapter: Chapter, beat: number): Promise<void> {
    const last = Math.min(Math.max(beat, 0), chapter.beats.length - 1)
    await this.#prepare(chapter, last)
    this.run.replace(this.#acts.slice(0, last - this.#first + 1).flat())
    this.beat = last
  }

  /** The next beat: what it does is {@link pending}. */
  async next(): Promise<void> {
    const { chapter } = this
    if (chapter === null || this.beat + 1 >= chapter.beats.length) return
    this.finish()
    const beat = this.beat + 1
    if (chapter.beats[beat]?.begins !== undefined) {
      await this.#prepare(chapter, beat)
      this.run.replace([])
    }
    this.beat = beat
    this.pending.push(...(this.#acts[beat - this.#first] ?? []))
  }

  /** Does one thing that is pending; returns whether there was one. */
  go(): boolean {
    const action = this.pending.shift()
    if (action !== undefined) this.run.do(action)
    return action !== undefined
  }

  finish(): void {
    while (this.go());
  }

  /**
   * Performs a user action on the state that is shown, and drops the rest of the beat. Returns null on success. If the
   * action is impossible, finishes the beat, and returns the reason.
   */
  do(action: Action): string | null {
    const why = this.run.do(action)
    if (why === null) this.#takeOver()
    else this.finish()
    return why
  }

  undo(): void {
    this.run.undo()
    this.#takeOver()
  }

  /** Goes to the previous beat, which may be the last one of the previous chapter. */
  async back(): Promise<void> {
    if (this.chapter === null) return
    const previous = this.beat === 0 ? CHAPTERS[CHAPTERS.indexOf(this.chapter) - 1] : undefined
    await this.goTo(previous ?? this.chapter, (previous?.beats.length ?? this.beat) - 1)
  }

  #takeOver(): void {
    this.pending.length = 0
    this.isTakenOver = true
  }

  async #prepare(chapter: Chapter, beat: number): Promise<void> {
    const first = chapter.beats.findLastIndex(({ begins }, at) => at <= beat && (at === 0 || begins !== undefined))
    const run = await this.#runOf({ replicas: 3, rule: chapter.beats[first]?.begins ?? 'present' })
    this.#acts = playBeats(chapter, first, run)
    this.#first = first
    this.#show(run, chapter)
  }

  #show(run: PlaygroundRun, chapter: Chapter | null): void {
    this.run = run
    this.chapter = chapter
    this.isTakenOver = false
    this.pending.length = 0
  }

  async #runOf(setup: Setup): Promise<PlaygroundRun> {
    const name = `${setup.replicas} ${setup.rule}`
    const known = this.#runs.get(name)
    if (known !== undefined) return known
    const run = new PlaygroundRun(await openLab(setup, this.#cores[setup.rule]))
    this.#runs.set(name, run)
    return run
  }
}
