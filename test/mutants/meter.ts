import type { Mutant } from './mutant.ts'

function mutant(name: string, file: string, from: string, to: string): Mutant {
  return {
    name: `meter: ${name}`,
    patches: [{ file, from, to }],
    hunter: { by: 'test', file: 'store/base/meter.test.ts' },
  }
}

const APPLIER = 'store/key-value/applier.ts'

/** Defects by which a command would exceed its allowance, leave a trace of a rollback, or be charged unequally. */
export const METER: readonly Mutant[] = [
  mutant('a put grows the store beyond its allowance', APPLIER, 'growth >= ENTRY_BYTES + size && ', ''),
  mutant(
    'a deletion is refused for its cost',
    APPLIER,
    'onlyDeletes ? NO_LIMITS : result.allowance',
    'result.allowance',
  ),
  mutant('a trim that consults groups is not limited', APPLIER, 'definition?.deletesIf === undefined', 'true'),
  mutant(
    'a script that is rolled back leaves its text',
    APPLIER,
    '    } catch (error) {\n      texts.rollBack()\n',
    '    } catch (error) {\n',
  ),
  mutant('the reads of a listener are charged to the command', 'store/base/meter.ts', '      this.work = work\n', ''),
]
