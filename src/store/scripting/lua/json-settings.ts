import { type HostFunction, type LuaStack, Type } from './stack.ts'

const MAX_INTEGER = 2 ** 31 - 1
/** The values of a switch. Only `encode_invalid_numbers` accepts the last one. */
export const Switch = { off: 0, on: 1, null: 2 } as const
const SWITCH_NAMES = Object.keys(Switch)

/** The settings of `cjson` at the start of each script. */
export const JSON_DEFAULTS = {
  precision: 14,
  maxEncodeDepth: 1000,
  maxDecodeDepth: 1000,
  encodesInvalidNumbers: Switch.off as number,
  decodesInvalidNumbers: Switch.on as number,
  /** Scripts can set this, but it has no effect. */
  keepsBuffer: Switch.on as number,
  /** An array is too sparse if its length exceeds both `sparseSafe` and `sparseRatio` times its number of elements. */
  convertsSparse: Switch.off as number,
  sparseRatio: 2,
  sparseSafe: 10,
}
export type JsonSettings = typeof JSON_DEFAULTS

/** Changes a setting to the argument at `index` unless that is nil, and pushes the setting. */
type Option = (stack: LuaStack, index: number, settings: JsonSettings) => void

function integer(name: keyof JsonSettings, min: number, max = MAX_INTEGER): Option {
  return (stack, index, settings) => {
    const value = stack.checkInteger(index, settings[name])
    if (value < min || value > max) stack.failArgument(1, `expected integer between ${min} and ${max}`)
    settings[name] = value
    stack.pushNumber(value)
  }
}

function toggle(name: keyof JsonSettings, max: number = Switch.on): Option {
  return (stack, index, settings) => {
    if (stack.type(index) === Type.boolean) settings[name] = Number(stack.boolean(index))
    else if (stack.type(index) !== Type.nil) {
      stack.checkString(index)
      const text = stack.text(index, 200)
      const value = SWITCH_NAMES.indexOf(text)
      if (value < 0 || value > max) stack.failArgument(index, `invalid option '${text}'`)
      settings[name] = value
    }
    if (settings[name] === Switch.null) stack.pushText('null')
    else stack.pushBoolean(settings[name] === Switch.on)
  }
}

/** The functions of `cjson` that read and change these settings. */
export function settingFunctions(settings: JsonSettings): Record<string, HostFunction> {
  const taking =
    (...options: Option[]): HostFunction =>
    (stack) => {
      if (stack.size > options.length) stack.failArgument(options.length + 1, 'found too many arguments')
      stack.resize(options.length)
      for (const [at, option] of options.entries()) option(stack, at + 1, settings)
      return options.length
    }
  return {
    encode_number_precision: taking(integer('precision', 1, 14)),
    encode_max_depth: taking(integer('maxEncodeDepth', 1)),
    decode_max_depth: taking(integer('maxDecodeDepth', 1)),
    encode_invalid_numbers: taking(toggle('encodesInvalidNumbers', Switch.null)),
    decode_invalid_numbers: taking(toggle('decodesInvalidNumbers')),
    encode_keep_buffer: taking(toggle('keepsBuffer')),
    encode_sparse_array: taking(toggle('convertsSparse'), integer('sparseRatio', 0), integer('sparseSafe', 0)),
  }
}
