// The types of JSON commands. Clients use them too, without importing the functions.

/** Any JSON value, unless the author of a function declares a narrower type. */
type Any = ReturnType<typeof JSON.parse>

interface JsonCommandBase {
  /** Maps the arguments of a call to the keys that the function receives: up to 1,024 distinct strings. */
  readonly keys: (...args: Any[]) => readonly string[]
  /**
   * The state machine version that introduced the command; 0 by default. A newer command can be called once all
   * replicas have it and the cluster has been upgraded (`Versioning.version`).
   */
  readonly since?: number
}

/** A command that may change its keys. */
export interface JsonWrite extends JsonCommandBase {
  /**
   * @param values the values of the keys, in order; undefined for an absent key
   * @returns `values`: the new values in the same order, where undefined deletes the key; omit it to change nothing.
   * `result`: the value with which the call resolves.
   */
  readonly run: (values: Any, ...args: Any[]) => { readonly values?: readonly unknown[]; readonly result?: unknown }
}

/** A read-only command. The call resolves with the value that `read` returns. */
export interface JsonRead extends JsonCommandBase {
  readonly read: (values: Any, ...args: Any[]) => unknown
}

/** The commands of a machine, by name. */
export type JsonCommands = Readonly<Record<string, JsonWrite | JsonRead>>

/** A machine, or its type in a client. */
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

type ArgumentsAfterValues<Run> = Run extends (values: Any, ...args: infer Args) => unknown ? Args : never

type KeyArguments<Command> = Command extends { readonly keys: (...args: infer Args) => unknown } ? Args : never

type Anys<List extends unknown[]> = { [At in keyof List]: Any }

/** The longer of two parameter lists, because `keys` or the function may omit trailing parameters. */
type Longer<A extends unknown[], B extends unknown[]> = number extends A['length']
  ? A
  : number extends B['length']
    ? B
    : Required<A> extends [...Anys<Required<B>>, ...Any[]]
      ? A
      : B

export type JsonArguments<Machine, Name extends JsonName<Machine>> = Longer<
  ArgumentsAfterValues<FunctionOf<CommandsOf<Machine>[Name]>>,
  KeyArguments<CommandsOf<Machine>[Name]>
>

export type JsonResult<Machine, Name extends JsonName<Machine>> = ResultOf<CommandsOf<Machine>[Name]>

type ResultOf<Command> = Command extends { readonly read: (...args: Any[]) => infer Returned }
  ? Returned
  : Command extends { readonly run: (...args: Any[]) => infer Returned }
    ? ResultIn<Returned>
    : never

type ResultIn<Returned> = Returned extends { readonly result?: infer Given } ? Given : undefined
