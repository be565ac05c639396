// What TypeScript knows of a machine of functions, also in a client, which has none of them.

/** Whatever JSON can say, until the author of a function says more. */
type Any = ReturnType<typeof JSON.parse>

interface JsonCommandBase {
  /** The keys that the function gets, from the arguments of the call: up to 1,024 different texts. */
  readonly keys: (...args: Any[]) => readonly string[]
  /**
   * The version of the machine that brought the command, 0 where absent. A command of a later version may be called as
   * soon as all replicas have it and the cluster has risen (`StateMachine.version`).
   */
  readonly since?: number
}

/** A command that may change its keys. */
export interface JsonUpdate extends JsonCommandBase {
  /**
   * @param values of the keys, in their order; undefined for a key that is not there
   * @returns `values`, the new ones in the same order, where undefined deletes the key: without them nothing changes;
   *   and `result`, with which the call resolves
   */
  readonly run: (values: Any, ...args: Any[]) => { readonly values?: readonly unknown[]; readonly result?: unknown }
}

/** A command that changes nothing: what the function returns is the result. */
export interface JsonRead extends JsonCommandBase {
  readonly read: (values: Any, ...args: Any[]) => unknown
}

/** By name. */
export type JsonCommands = Readonly<Record<string, JsonUpdate | JsonRead>>

/** Whatever has such commands: a machine, or its type in a client. */
interface HasCommands<Commands extends JsonCommands> {
  readonly commands: Commands
}

type CommandsOf<Machine> = Machine extends HasCommands<infer Commands> ? Commands : JsonCommands

export type JsonName<Machine> = keyof CommandsOf<Machine> & string

type FunctionOf<Command> = Command extends { readonly run: infer Run }
  ? Run
  : Command extends { readonly read: infer Read }
    ? Read
    : never

type Behind<Run> = Run extends (values: Any, ...args: infer Args) => unknown ? Args : never

type KeyArguments<Command> = Command extends { readonly keys: (...args: infer Args) => unknown } ? Args : never

type Anys<List extends unknown[]> = { [At in keyof List]: Any }

/** A function need not take the last arguments: those of the one that takes more. */
type Longer<A extends unknown[], B extends unknown[]> = number extends A['length']
  ? A
  : number extends B['length']
    ? B
    : Required<A> extends [...Anys<Required<B>>, ...Any[]]
      ? A
      : B

export type JsonArguments<Machine, Name extends JsonName<Machine>> = Longer<
  Behind<FunctionOf<CommandsOf<Machine>[Name]>>,
  KeyArguments<CommandsOf<Machine>[Name]>
>

export type JsonAnswer<Machine, Name extends JsonName<Machine>> = Answer<CommandsOf<Machine>[Name]>

type Answer<Command> = Command extends { readonly read: (...args: Any[]) => infer Returned }
  ? Returned
  : Command extends { readonly run: (...args: Any[]) => infer Returned }
    ? AnswerIn<Returned>
    : never

type AnswerIn<Returned> = Returned extends { readonly result?: infer Given } ? Given : undefined
