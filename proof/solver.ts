/** The solvers: Z3 from the package `z3-solver`, which is WebAssembly, and the program `cvc5`. */
import { spawnSync } from 'node:child_process'
import type { Z3_context, Z3_solver, Z3Core } from 'z3-solver'
import { extra } from '../scripts/extras/extras.ts'

export interface Outcome {
  /** `unsat`, `sat`, or anything else: `unknown`, or the text of an error. Only `unsat` proves something. */
  verdict: string
  /** After Z3's `sat`: the value of each constant, in SMT-LIB. */
  values?: Map<string, string>
}

export interface Solver {
  name: string
  /** Decides a problem. Calls must not overlap. */
  check(text: string, seed?: number): Promise<Outcome>
  close(): Promise<void>
}

/** @param timeoutSeconds for each problem */
export async function openZ3(timeoutSeconds: number): Promise<Solver> {
  const { init, killThreads } = extra('z3-solver')
  // A thread that ends while the solver is closed makes Emscripten print a warning that means nothing.
  const printErr = (line: string) => line.includes('from terminated worker') || console.error(line)
  const { Z3, em } = await init({ printErr })
  Z3.global_param_set('timeout', String(timeoutSeconds * 1000))
  async function check(text: string, seed = 0): Promise<Outcome> {
    Z3.global_param_set('smt.random_seed', String(seed))
    // A new context keeps nothing of an earlier problem.
    const config = Z3.mk_config()
    const context = Z3.mk_context(config)
    const solver = Z3.mk_simple_solver(context)
    Z3.solver_inc_ref(context, solver)
    try {
      return await solve(Z3, context, solver, text)
    } finally {
      Z3.solver_dec_ref(context, solver)
      Z3.del_context(context)
      Z3.del_config(config)
    }
  }
  return { name: Z3.get_full_version(), check, close: () => killThreads(em) }
}

/** The values of Z3's `lbool`. */
const VERDICTS: Record<number, string> = { [-1]: 'unsat', 1: 'sat' }

async function solve(Z3: Z3Core, context: Z3_context, solver: Z3_solver, text: string): Promise<Outcome> {
  // `eval_smtlib2_string` is not used, because it sometimes reads another text than it was given.
  Z3.solver_from_string(context, solver, text)
  const error = Z3.get_error_code(context)
  if (error !== 0) return { verdict: `error: ${Z3.get_error_msg(context, error)}` }
  const verdict = VERDICTS[await Z3.solver_check(context, solver)] ?? 'unknown'
  if (verdict !== 'sat') return { verdict }
  const model = Z3.solver_get_model(context, solver)
  Z3.model_inc_ref(context, model)
  const values = new Map<string, string>()
  for (let at = 0; at < Z3.model_get_num_consts(context, model); at++) {
    const constant = Z3.model_get_const_decl(context, model, at)
    const name = Z3.get_symbol_string(context, Z3.get_decl_name(context, constant))
    values.set(name, Z3.ast_to_string(context, Z3.model_get_const_interp(context, model, constant)!))
  }
  Z3.model_dec_ref(context, model)
  return { verdict, values }
}

/**
 * @param timeoutSeconds for each problem
 * @throws {Error} if `cvc5` is not on `PATH`
 */
export function openCvc5(timeoutSeconds: number): Solver {
  const version = spawnSync('cvc5', ['--version'], { encoding: 'utf8' })
  if (version.error) throw new Error('cvc5 is not on PATH', { cause: version.error })
  async function check(text: string, seed = 0): Promise<Outcome> {
    const args = ['--lang=smt2', '--full-saturate-quant', `--seed=${seed}`, `--tlimit=${timeoutSeconds * 1000}`]
    const input = `(set-logic ALL)\n${text}\n(check-sat)`
    const { status, stdout, stderr } = spawnSync('cvc5', args, { input, encoding: 'utf8' })
    return { verdict: status === 0 ? stdout.trim() : `error: ${stdout}${stderr}`.trim() }
  }
  return { name: /cvc5 version \S+/.exec(version.stdout)?.[0] ?? 'cvc5', check, close: async () => {} }
}
