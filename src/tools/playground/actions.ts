import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { type PlaygroundCommand, whyImpossible } from './command.ts'

/** A user action. The same actions give the same run. */
export type Action =
  | { readonly kind: 'propose'; readonly replica: number; readonly command: PlaygroundCommand }
  | { readonly kind: 'step' }
  /** Switches between manual and automatic message delivery. */
  | { readonly kind: 'by-hand' | 'by-itself' }
  | { readonly kind: 'deliver' | 'hold' | 'drop'; readonly message: number }
  | { readonly kind: 'crash' | 'restart'; readonly replica: number }
  | { readonly kind: 'recover'; readonly replica: number; readonly row: number; readonly slot: number }

/** `old` is the rule by which earlier EPaxos lost commands. */
export type Rule = 'present' | 'old'

export interface Setup {
  readonly replicas: 3 | 5
  readonly rule: Rule
}

export const MAX_ACTIONS = 500

/** The maximum length of a link's fragment. The longest run fits, even if each character takes twelve encoded. */
export const MAX_LINK = 16_000

/** The letter of each action in a link, and the numbers that follow it. */
const WORDS = {
  'by-hand': ['h'],
  'by-itself': ['i'],
  deliver: ['d', 'message'],
  hold: ['w', 'message'],
  drop: ['x', 'message'],
  crash: ['c', 'replica'],
  restart: ['r', 'replica'],
  recover: ['t', 'replica', 'row', 'slot'],
} as const
const COMMANDS = { put: 'p', get: 'g', increment: 'n' } as const

const SETUPS = { 3: [3, 'present'], '3old': [3, 'old'], 5: [5, 'present'], '5old': [5, 'old'] } as const

/**
 * Encodes a run as a URL fragment: `run-3_p0.color.red_s4_d7`. Consecutive steps are run-length encoded. Only letters,
 * digits, `-`, `_`, `.` and `%` occur, because applications that forward links may encode or strip other characters.
 */
export function linkOf({ replicas, rule }: Setup, actions: readonly Action[]): string {
  const words: string[] = []
  let steps = 0
  for (const [at, action] of actions.entries()) {
    if (action.kind !== 'step') words.push(wordOf(action))
    else if (actions[at + 1]?.kind === 'step') steps++
    else {
      words.push(`s${steps + 1}`)
      steps = 0
    }
  }
  return [`run-${replicas}${rule === 'old' ? 'old' : ''}`, ...words].join('_')
}

function encoded(text: string): string {
  const code = (character: string) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`
  return encodeURIComponent(text).replaceAll(/[^\w%-]|_/g, code)
}

function wordOf(action: Action): string {
  if (action.kind === 'propose') {
    const { kind, key } = action.command
    const texts = action.command.kind === 'put' ? [key, action.command.value] : [key]
    return [`${COMMANDS[kind]}${action.replica}`, ...texts.map(encoded)].join('.')
  }
  const [letter, ...names] = WORDS[action.kind as keyof typeof WORDS]
  return letter + names.map((name) => (action as unknown as Record<string, number>)[name]).join('.')
}

/** Throws an `EpaxosError` with code `malformed` and a message for the user. */
export function readLink(fragment: string): { readonly setup: Setup; readonly actions: readonly Action[] } {
  if (fragment.length > MAX_LINK) throw unreadable(`it has more than ${MAX_LINK} characters`)
  const [first = '', ...words] = fragment.split('_')
  const setup = Object.entries(SETUPS).find(([name]) => first === `run-${name}`)?.[1]
  if (setup === undefined) throw unreadable(`it starts with “${first.slice(0, 20)}”`)
  const actions: Action[] = []
  for (const word of words) {
    const steps = /^s(\d{1,3})$/.exec(word)
    if (steps === null) actions.push(readWord(word, setup[0]))
    else for (let left = Number(steps[1]); left > 0; left--) actions.push({ kind: 'step' })
    if (actions.length > MAX_ACTIONS) throw unreadable(`it has more than ${MAX_ACTIONS} actions`)
  }
  return { setup: { replicas: setup[0], rule: setup[1] }, actions }
}

/** Parses one action, and validates it by encoding it again. */
function readWord(word: string, replicas: number): Action {
  const [letter, texts] = [word.slice(0, 1), word.slice(1).split('.')]
  const action = proposalOf(letter, texts) ?? otherOf(letter, texts)
  const isThere = action !== null && (!('replica' in action) || (action.replica >= 0 && action.replica < replicas))
  if (!isThere || wordOf(action) !== word) throw unreadable(`invalid action “${word.slice(0, 20)}”`)
  return action
}

function proposalOf(letter: string, [replica, ...texts]: string[]): Extract<Action, { kind: 'propose' }> | null {
  const kind = keyOf(COMMANDS, (one) => one === letter)
  if (kind === undefined) return null
  const [key = '', value = ''] = texts.map(decoded)
  const command = kind === 'put' ? { kind, key, value } : { kind, key }
  const why = whyImpossible(command)
  if (why !== null) throw unreadable(why)
  return { kind: 'propose', replica: Number(replica), command }
}

function otherOf(letter: string, texts: readonly string[]): Action | null {
  const kind = keyOf(WORDS, ([one]) => one === letter)
  return kind !== undefined && texts.every((text) => /^\d{0,6}$/.test(text)) ? actionOf(kind, texts.map(Number)) : null
}

/** The action with the numbers that follow it in a link. */
export function actionOf(kind: keyof typeof WORDS, numbers: readonly number[]): Action {
  const [, ...names] = WORDS[kind]
  return { kind, ...Object.fromEntries(names.map((name, i) => [name, numbers[i]])) } as Action
}

function keyOf<T extends object>(values: T, isIt: (value: T[keyof T]) => boolean): keyof T | undefined {
  return (Object.keys(values) as (keyof T)[]).find((key) => isIt(values[key]))
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    throw unreadable(`invalid text “${text.slice(0, 20)}”`)
  }
}

function unreadable(why: string): EpaxosError {
  return new EpaxosError(ErrorCode.malformed, `This link cannot be read: ${why}.`)
}
