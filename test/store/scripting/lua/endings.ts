/** Prints the replies and charges of scripts that expose NaN, and of random ones: `endings.ts SEED`. */
import { Interpreter } from '../../../../src/store/scripting/lua/interpreter.ts'
import { Random } from '../../../support/random.ts'
import { NAN_SOURCES, nanProgram, Programs } from './programs.ts'
import { run } from './runs.ts'

const lua = new Interpreter('8.4.0')
const programs = new Programs(new Random(Number(process.argv[2])))
for (const program of [...NAN_SOURCES.map(nanProgram), ...Array.from({ length: 60 }, () => programs.next())]) {
  const { reply, work } = run(lua, program)
  console.log(work, JSON.stringify(reply.slice(0, 1000)))
}
