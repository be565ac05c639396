import { rowOf } from '../../../core/protocol/membership.ts'
import { Refuses } from '../../../core/protocol/messages.ts'
import type { Claim, Identity } from '../../transport/transport.ts'
import type { Member } from '../member/member.ts'
import type { NodeState } from './node-state.ts'

/** What a replica knows about each member, including itself. Members are named by id. */
export class ClusterView {
  /** What the peers that this replica has dialled in this epoch have said about themselves in the handshake, by id. */
  readonly claims = new Map<number, Claim>()
  /** The peers with durability "memory". */
  readonly memoryOnly = new Set<number>()
  readonly #node: NodeState
  readonly #isDurable: boolean

  constructor(node: NodeState, isDurable: boolean) {
    this.#node = node
    this.#isDurable = isDurable
  }

  isUp(id: number): boolean {
    const { identity, role, member, linked } = this.#node
    if (id === identity.id) return true
    if (role.kind !== 'member' || member === null) return linked.has(id)
    const row = rowIn(member, id)
    return row >= 0 && member.core.peers.alive(row)
  }

  /** Which client requests a member refuses: `Refuses.nothing`, `writes` or `everything`. */
  refusesOf(id: number): number {
    const { role, member, linked } = this.#node
    if (role.kind !== 'member' || member === null) return linked.has(id) ? Refuses.nothing : Refuses.everything
    const row = rowIn(member, id)
    return row < 0 ? Refuses.everything : member.core.refuses(row)
  }

  /** The ids of the members that accept client writes. If there are none, the ids of those that still serve reads. */
  get forWrites(): readonly number[] {
    const members = (this.#node.identity.members?.members ?? []).map(({ id }) => ({ id, refuses: this.refusesOf(id) }))
    const minRefuses = Math.min(Refuses.writes, ...members.map(({ refuses }) => refuses))
    return members.flatMap(({ id, refuses }) => (refuses === minRefuses ? [id] : []))
  }

  /** Whether this replica accepts client writes now. */
  get acceptsWrites(): boolean {
    const { id, members } = this.#node.identity
    return members?.isReadOnly !== true && this.refusesOf(id) === Refuses.nothing
  }

  /** What a member reports about itself; undefined if this replica has not dialled it. */
  reportOf(id: number): Identity | Claim | undefined {
    return id === this.#node.identity.id ? this.#node.identity : this.claims.get(id)
  }

  /** False for a member that is known to have durability "memory": it cannot take part in a membership change. */
  isDurable(id: number): boolean {
    return id === this.#node.identity.id ? this.#isDurable : !this.memoryOnly.has(id)
  }

  /** The incarnation (the random id) of a member's data directory, if it is durably recorded here; otherwise null. */
  incarnationOf(id: number): Uint8Array | null {
    return this.#node.requireMember().incarnations.incarnationOf(id)
  }
}

/** The index of a replica in the membership of `member`, which stays the previous one while a new epoch starts. */
function rowIn(member: Member, id: number): number {
  return rowOf(member.options.identity.members, id)
}
