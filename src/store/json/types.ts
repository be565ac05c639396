// The types of JSON commands. Clients use them too, without importing the functions.

/** Any JSON value, unless the author of a function declares a narrower type. */
type Any = ReturnType<typeof JSON.parse>

interface JsonCommandBase {
  /** Maps the arguments of a call to its declared keys: up to 1,024 distinct strings. */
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

/** The types of values by key, as in `` { [key: `seat/${string}`]: Seat } ``. A feed has the type of an array. */
type AnyData = Record<string, Any>

type KeyOf<Data> = keyof Data & string

/**
 * Reads the declared keys of a call, and every key that shares a `{tag}` with one of them. Any other key throws, and so
 * does any use after the function has returned.
 */
export interface View<Data = AnyData> {
  /** Returns a copy of the value; undefined if the key is absent. Throws `wrong_type` if it holds no JSON. */
  get<Key extends KeyOf<Data>>(key: Key): Data[Key] | undefined
  /** Returns whether the key exists, whatever it holds. The holder of a lock, for one, is no JSON. */
  has(key: KeyOf<Data>): boolean
  /**
   * Runs a Redis data command in database 0, and returns its RESP3 reply: a map as a flat array, and an integer beyond
   * ±(2⁵³−1) as a bigint. An error reply throws. A blocking command does not block.
   */
  redis(name: string, ...args: readonly (string | number | bigint)[]): Any
}

/**
 * Also changes those keys. Later reads see the changes. If the function throws, all of them are rolled back. To check
 * the calls of timers too, use an alias such as `type MyTx = Tx<Data, typeof commands>`; inline, the type is circular.
 */
export interface Tx<Data = AnyData, Commands = JsonCommands> extends View<Data> {
  /** Stores a value as JSON text of up to 1 MiB. The key expires after `ttlMs`; without it, it loses its TTL. */
  put<Key extends KeyOf<Data>>(key: Key, value: Data[Key], options?: { readonly ttlMs?: number | undefined }): void
  /** Returns whether the key existed. */
  delete(key: KeyOf<Data>): boolean
  /**
   * Appends an event of up to 1 MiB to a feed (`Client.feed`), and returns its number: 1, 2, 3 and so on, without gaps.
   * Throws `wrong_type` if the key holds something else, and `clock` like `agreedTime`.
   */
  append<Key extends KeyOf<Data>>(key: Key, event: Data[Key] extends readonly (infer Event)[] ? Event : never): number
  /**
   * Sets a timer, in place of any other with that name. It calls a command that writes, exactly once, at or after
   * `atMs`: agreed ms since 1970, from the year 2001 on; or 1 for at once. Its name and the keys of that call must be
   * keys that this transaction can reach, but the name refers to no key. Name, command and arguments may have 4 KiB
   * together, as JSON text.
   */
  schedule<Name extends NameWith<Commands, 'update' | 'run'>>(
    name: string,
    atMs: number,
    command: Name,
    ...args: ArgumentsOf<Commands[Name]>
  ): void
  /** Removes a timer, pending or failed. Returns whether it existed. */
  cancel(name: string): boolean
}

/** A command that works on a transaction. The call resolves with the value that `update` returns. */
export interface JsonUpdate extends JsonCommandBase {
  readonly update: (tx: Tx<Any, Any>, ...args: Any[]) => unknown
}

/** Like {@link JsonUpdate}, but read-only. */
export interface JsonView extends JsonCommandBase {
  readonly view: (tx: View<Any>, ...args: Any[]) => unknown
}

export type JsonCommand = JsonUpdate | JsonView | JsonWrite | JsonRead

/** The commands of a machine, by name. */
export type JsonCommands = Readonly<Record<string, JsonCommand>>

/** A machine, or its type in a client. */
interface HasCommands<Commands extends JsonCommands> {
  readonly commands: Commands
}

type CommandsOf<Machine> = Machine extends HasCommands<infer Commands> ? Commands : JsonCommands

export type JsonName<Machine> = keyof CommandsOf<Machine> & string

/** The names of the commands that may have one of these functions. */
type NameWith<Commands, Kind> = {
  [Name in keyof Commands]: [KindOf<Commands[Name]> & Kind] extends [never] ? never : Name
}[keyof Commands] &
  keyof Commands &
  string

type KindOf<Command> = Command extends unknown ? keyof Command : never

/** The names of the read-only commands. */
export type JsonReadName<Machine> = NameWith<CommandsOf<Machine>, 'view' | 'read'> & JsonName<Machine>

type FunctionOf<Command> = Command extends unknown
  ? Command[keyof Command & ('update' | 'view' | 'run' | 'read')]
  : never

type ArgumentsAfterValues<Run> = Run extends (values: Any, ...args: infer Args) => void ? Args : never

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

type ArgumentsOf<Command> = Longer<ArgumentsAfterValues<FunctionOf<Command>>, KeyArguments<Command>>

export type JsonArguments<Machine, Name extends JsonName<Machine>> = ArgumentsOf<CommandsOf<Machine>[Name]>

export type JsonResult<Machine, Name extends JsonName<Machine>> = ResultOf<CommandsOf<Machine>[Name]>

type ResultOf<Command> = Command extends { readonly run: (...args: Any[]) => infer Returned }
  ? ResultIn<Returned>
  : FunctionOf<Command> extends (...args: Any[]) => infer Returned
    ? Returned
    : never

type ResultIn<Returned> = Returned extends { readonly result?: infer Given } ? Given : undefined

type NotJson = Date | RegExp | ReadonlyMap<Any, Any> | ReadonlySet<Any> | ArrayBufferView | Promise<Any> | bigint

/** The parts of a type that JSON cannot carry, down to a depth of four; `never` if there are none. */
type Refused<Type, Depth extends unknown[] = []> = unknown extends Type
  ? never
  : Type extends NotJson
    ? Type
    : Depth['length'] extends 4
      ? never
      : Type extends readonly (infer Item)[]
        ? Refused<Item, [...Depth, 0]>
        : Type extends object
          ? Refused<Type[keyof Type], [...Depth, 0]>
          : never

/**
 * What `jsonMachine` requires of commands: `keys` has the parameters of the function, and the result is JSON. As a
 * method, `keys` may also narrow a parameter.
 */
export type CheckedCommands<Commands> = {
  readonly [Name in keyof Commands]: [Refused<ResultOf<Commands[Name]>>] extends [never]
    ? { keys(...args: [...ArgumentsAfterValues<FunctionOf<Commands[Name]>>, ...Any[]]): unknown }
    : { readonly 'the result must be JSON, but has': Refused<ResultOf<Commands[Name]>> }
}
