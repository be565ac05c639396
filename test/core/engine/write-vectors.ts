/** Writes the test vectors of the engine. `npm run generate` runs this. */
import { writeFileSync } from 'node:fs'
import { VECTORS_FILE, vectorsText } from './vectors.ts'

writeFileSync(VECTORS_FILE, vectorsText())
