import type { RespWriter } from '../../../store/encoding/resp-writer.ts'
import type { CommandGroup, RedisCall } from '../planning/call.ts'
import { type Plan, replying } from '../planning/plan.ts'
import { container, define } from '../planning/table.ts'
import { partsOf } from '../resp/address.ts'

/**
 * Every replica acts as a Sentinel, so that clients can find a ready replica. Any master name is accepted, because
 * there is only one cluster.
 */
export const SENTINEL: CommandGroup = {
  name: 'sentinel',
  commands: [
    container('sentinel', 'Finds a ready replica for Sentinel-aware clients.', [
      define(['get-master-addr-by-name', 2, 'any_user'], ['name', 'Returns the address of a ready replica.'], address),
      define(['master', 2, 'any_user'], ['name', 'Describes a ready replica as a Sentinel master.'], (call) =>
        masters(call, call.name(1).toString()),
      ),
      define(['masters', 1, 'any_user'], ['', 'Describes a ready replica under the configured master name.'], (call) =>
        masters(call, null),
      ),
      define(['sentinels', 2, 'any_user'], ['name', 'Lists the other replicas as Sentinels.'], sentinels),
      define(['replicas', 2, 'any_user'], ['name', 'Returns no replicas: each one is a master.'], () =>
        replying((out) => out.array(0)),
      ),
      define(['slaves', 2, 'any_user'], ['name', 'Alias of SENTINEL REPLICAS.'], () => replying((out) => out.array(0))),
      define(['myid', 1, 'any_user'], ['', 'Returns the ID of this replica.'], ({ port }) =>
        replying((out) => out.text(idOf(port.replica.id ?? 0))),
      ),
      define(['ckquorum', 2, 'any_user'], ['name', 'Checks whether the cluster is accepting commands.'], quorum),
    ]),
  ],
}

/** Sentinels have ids of 40 hexadecimal digits. */
function idOf(id: number): string {
  return id.toString(16).padStart(40, '0')
}

/** Clients ask the next Sentinel after this error. A null reply would tell them that the name is wrong. */
const NO_MASTER = 'IDONTKNOW this replica knows no ready replica'

function address(call: RedisCall): Plan {
  return replying((out) => {
    const master = masterOf(call)
    if (master === null) out.error(NO_MASTER)
    else out.texts(partsOf(master))
  })
}

function masterOf({ port, session }: RedisCall): string | null {
  return port.master === null ? null : port.addressOf(port.master, session)
}

/** @param name the client's name for the cluster; null for a list with the configured name */
function masters(call: RedisCall, name: string | null): Plan {
  return replying((out) => {
    const master = masterOf(call)
    if (master === null) return name === null ? out.array(0) : out.error(NO_MASTER)
    if (name === null) out.array(1)
    const others = call.port.others.length
    const counts = {
      'num-slaves': '0',
      'num-other-sentinels': String(others),
      quorum: String(Math.floor((others + 1) / 2) + 1),
    }
    writeFields(out, name ?? call.port.masterName, master, 'master', counts)
  })
}

function sentinels({ port, session }: RedisCall): Plan {
  return replying((out) => {
    out.array(port.others.length)
    for (const id of port.others) {
      writeFields(out, idOf(id), port.addressOf(id, session), 'sentinel', { runid: idOf(id) })
    }
  })
}

function writeFields(
  out: RespWriter,
  name: string,
  address: string,
  flags: string,
  more: Readonly<Record<string, string>>,
): void {
  const [ip = '', port = ''] = partsOf(address)
  const fields = Object.entries({ name, ip, port, flags, ...more })
  out.map(fields.length)
  for (const [field, value] of fields) {
    out.text(field)
    out.text(value)
  }
}

function quorum({ port }: RedisCall): Plan {
  return replying((out) => {
    const { notReady } = port.replica
    if (notReady === null) out.status('OK the cluster is accepting commands')
    else out.error(`NOQUORUM ${notReady.text}`)
  })
}
