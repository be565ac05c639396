import { DISK_MS } from '../replica.ts'
import { LINK_MS } from '../world.ts'
import { beat, type Chapter } from './chapter.ts'
import { after, BLUE, decided, inFlight, LARGE, order, phases, RED, results, values, writing } from './claims.ts'

const ROUND_TRIP_MS = 2 * LINK_MS + DISK_MS

export const ONE_COMMAND: Chapter = {
  name: 'one-command',
  title: 'One command',
  beats: [
    beat((script) => script.propose(0, RED), {
      'Three servers, called replicas, keep the same data.': (world) =>
        world.replicas.length === 3 && values(world, 'color') === '- - -',
      'A client asks replica 0 to set the color to red.': (world) => results(world) === 'waits',
      'Replica 0 proposes the command to the other two.': (world) => inFlight(world, 'preAccept') === '0→1 0→2',
    }),
    beat((script) => script.step(2), {
      'Each of them writes the command to its disk.': (world) => writing(world) === 2,
      'It also looks for conflicting commands, on the same key, that would have to execute first. There are none.': (
        world,
      ) => [0, 1, 2].every((id) => after(world, id, '0.1') === '0,0,0'),
    }),
    beat((script) => script.step(), {
      'Both reply: “Pre-accepted, with no dependencies.”': (world) => inFlight(world, 'preAcceptOk') === '1→0 2→0',
    }),
    beat((script) => script.step(), {
      'The replies match, so the command is committed.': (world) => decided(world, 0) === `fast ${ROUND_TRIP_MS}`,
      'Replica 0 executes it and responds to its client.': (world) =>
        results(world) === 'done' && phases(world, '0.1') === 'executed preaccepted preaccepted',
      'That took one round trip: the fast path.': (world) => world.nowMs === ROUND_TRIP_MS,
    }),
    beat((script) => script.settle(), {
      'The other two learn of the commit and execute the command as well.': (world) => order(world) === '0.1 0.1 0.1',
      'Now the color is red everywhere.': (world) => values(world, 'color') === 'red red red',
      'There is no leader: any replica can propose the next command in the same way.': null,
      'Try it: write something at replica 2.': null,
    }),
  ],
}

export const APART: Chapter = {
  name: 'apart',
  title: 'Independent commands',
  beats: [
    beat((script) => script.propose(0, RED).propose(2, LARGE), {
      'Two clients write concurrently.': (world) => results(world) === 'waits waits',
      'One sets the color to red at replica 0; the other sets the size to large at replica 2.': (world) =>
        inFlight(world, 'preAccept') === '0→1 0→2 2→0 2→1',
    }),
    beat((script) => script.step(2), {
      'Soon every replica knows both commands.': (world) =>
        [phases(world, '0.1'), phases(world, '2.1')].every((all) => !all.includes('unknown')),
      'They touch different keys, so neither depends on the other.': (world) =>
        [0, 1, 2].every((id) => after(world, id, '0.1') === '0,0,0' && after(world, id, '2.1') === '0,0,0'),
    }),
    beat((script) => script.step(2), {
      'Both commit after one round trip, as if each were alone.': (world) =>
        [0, 2].every((row) => decided(world, row) === `fast ${ROUND_TRIP_MS}`),
    }),
    beat((script) => script.settle(), {
      'Note the execution order: replica 0 executed the color first, and replica 2 the size.': (world) =>
        order(world) === '0.1,2.1 0.1,2.1 2.1,0.1',
      'That is fine: the commands commute, so the final state is the same.': (world) =>
        values(world, 'color') === 'red red red' && values(world, 'size') === 'large large large',
      'With a leader, both commands would have passed through one machine and into one log.': null,
      'Here, only conflicting commands are ordered.': null,
    }),
  ],
}

export const CONFLICT: Chapter = {
  name: 'conflict',
  title: 'Conflicting commands',
  beats: [
    beat((script) => script.propose(0, RED).propose(2, BLUE), {
      'Now both clients write the color: red at replica 0, blue at replica 2.': (world) =>
        inFlight(world, 'preAccept') === '0→1 0→2 2→0 2→1',
      'All replicas must end with the same color, so they must agree on the order.': null,
    }),
    beat((script) => script.step(2), {
      'Replica 1 receives red first, and records that blue depends on red. So does replica 0.': (world) =>
        [0, 1].every((id) => after(world, id, '0.1') === '0,0,0' && after(world, id, '2.1') === '1,0,0'),
      'Only replica 2 saw blue first.': (world) => after(world, 2, '0.1') === '0,0,1',
    }),
    beat((script) => script.until(({ requests }) => requests[0]?.result === 'done'), {
      'Two of three agree that red has no dependencies. That is a quorum, so red commits.': (world) =>
        results(world) === 'done waits',
      'No peer agrees with replica 2 that blue has none. So a second round follows: “Accept: blue depends on red.”': (
        world,
      ) => inFlight(world, 'accept') === '2→0 2→1' && after(world, 2, '2.1') === '1,0,0',
    }),
    beat((script) => script.settle(), {
      'The others accept. Blue took two round trips instead of one: the slow path.': (world) =>
        decided(world, 2) === `slow ${2 * ROUND_TRIP_MS}`,
      'Every replica executes red, then blue.': (world) => order(world) === '0.1,2.1 0.1,2.1 0.1,2.1',
      'The color is blue everywhere.': (world) => values(world, 'color') === 'blue blue blue',
    }),
  ],
}

export const CYCLE: Chapter = {
  name: 'cycle',
  title: 'A dependency cycle',
  beats: [
    beat(
      (script) =>
        script.propose(0, RED).propose(2, BLUE).send('hold', 'preAccept', 0, 1).send('hold', 'preAccept', 2, 1),
      {
        'The same two commands again, red and blue. This time the messages to replica 1 are delayed.': ({ messages }) =>
          [...messages.values()].every(({ to, held }) => held === (to === 1)),
      },
    ),
    beat((script) => script.step(2), {
      'Replica 0 saw red first, so it reports that blue depends on red.': (world) => after(world, 0, '2.1') === '1,0,0',
      'Replica 2 saw blue first, so it reports that red depends on blue.': (world) =>
        after(world, 2, '0.1') === '0,0,1',
      'Replica 1 could break the tie, but has received neither.': (world) =>
        phases(world, '0.1') === 'preaccepted unknown preaccepted',
    }),
    beat((script) => script.until((world) => decided(world, 0) !== 'open' && decided(world, 2) !== 'open'), {
      'No two replicas agree, so all reported dependencies count: red depends on blue, and blue on red.': (world) =>
        after(world, 0, '0.1') === '0,0,1' && after(world, 2, '2.1') === '1,0,0',
      'That is a cycle: neither can execute before the other is committed.': (world) => order(world) === '  ',
    }),
    beat((script) => script.until(({ requests }) => requests.every(({ result }) => result !== null)), {
      'Cycles are harmless. Once the whole cycle is committed, a replica executes its commands in id order.': null,
      'The ids are the same everywhere: first 0.1 (red), then 2.1 (blue).': (world) =>
        order(world) === '0.1,2.1 0.1,2.1 0.1,2.1',
    }),
    beat((script) => script.send('deliver', 'preAccept', 0, 1).send('deliver', 'preAccept', 2, 1).settle(), {
      'The delayed messages finally arrive, and change nothing.': (world) => world.messages.size === 0,
      'Blue wins everywhere, because it has the higher id in the cycle.': (world) =>
        values(world, 'color') === 'blue blue blue',
    }),
  ],
}
