/** Types that make it a compile error to call a method of a replica whose state machine does not support it. */

/** The machine of a `Replica` whose type does not name one. All methods compile, and are checked at run time. */
export type AnyMachine = ReturnType<typeof JSON.parse>

/** No value has this type, so passing an argument for it is a compile error, whose message shows `Why`. */
export interface Unsupported<Why extends string> {
  readonly unsupported: Why & never
}

/** `Type`, unless the machine certainly lacks the capability `watches`. */
export type IfWatchable<Machine, Type> = 'watches' extends keyof Machine
  ? Type
  : Type & Unsupported<'this method needs a state machine with the capability watches'>
