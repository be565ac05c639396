import { suite } from 'uvu'
import { SCENARIOS } from './scenarios.ts'
import { sweep } from './sweep.ts'

const test = suite('each call into the file system fails once')

sweep(test, Object.values(SCENARIOS), (faults) => faults)

test.run()
