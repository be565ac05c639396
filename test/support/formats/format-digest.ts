import * as assert from 'uvu/assert'
import { CLIENT_VERSION } from '../../../src/consensus/codec/limits.ts'
import {
  type ClusterVersion,
  FORMAT_VERSION,
  OLDEST_MEMBER_FORMAT,
} from '../../../src/core/protocol/cluster-version.ts'

/**
 * Fails if what replicas do or write in a test differs from the pinned digest, which all releases must share, for any
 * cluster version that this release supports.
 *
 * @param found computes the digest
 * @param known the pinned digests, by format
 * @param changed describes what has changed if the digest differs
 */
export function assertSameInFormat(
  found: (level: ClusterVersion) => string,
  known: Readonly<Record<number, string>>,
  changed: string,
): void {
  for (let format = OLDEST_MEMBER_FORMAT; format <= FORMAT_VERSION; format++) {
    assertSame(found({ format, machine: 0 }), known[format], changed, `FORMAT_VERSION ${format}`)
  }
}

/** Makes the same check for the messages between clients and replicas. */
export function assertSameForClients(found: string, known: Readonly<Record<number, string>>, changed: string): void {
  assertSame(found, known[CLIENT_VERSION], changed, `CLIENT_VERSION ${CLIENT_VERSION}`)
}

function assertSame(found: string, known: string | undefined, changed: string, version: string): void {
  const todo = `${changed}.
Programs with this change and those without it cannot work together: they would misread each other, or get other states.
Once ${version} is part of a release, the change needs the next version: see docs/internals/formats.md.
The new digest is ${found}.`
  assert.is(found, known, todo)
}
