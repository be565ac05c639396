import { DISK_MS } from '../replica.ts'
import { LINK_MS } from '../world.ts'
import { beat, type Chapter } from './chapter.ts'
import { after, answers, BLUE, decided, LARGE, order, phases, RED, underWay, values, writing } from './claims.ts'

const ROUND_TRIP_MS = 2 * LINK_MS + DISK_MS

export const ONE_COMMAND: Chapter = {
  name: 'one-command',
  title: 'One command',
  beats: [
    beat((script) => script.propose(0, RED), {
      'Three computers keep the same data: they are replicas.': (world) =>
        world.replicas.length === 3 && values(world, 'color') === '- - -',
      'A client asks replica 0 to make the color red.': (world) => answers(world) === 'waits',
      'Replica 0 tells the other two.': (world) => underWay(world, 'preAccept') === '0→1 0→2',
    }),
    beat((script) => script.step(2), {
      'Each of them writes the command to its disk.': (world) => writing(world) === 2,
      'It also looks for other commands about the color, which would have to come first: there are none.': (world) =>
        [0, 1, 2].every((id) => after(world, id, '0.1') === '0,0,0'),
    }),
    beat((script) => script.step(), {
      '“Noted, and nothing comes before it,” both answer.': (world) => underWay(world, 'preAcceptOk') === '1→0 2→0',
    }),
    beat((script) => script.step(), {
      'All agree, so the command is decided.': (world) => decided(world, 0) === `fast ${ROUND_TRIP_MS}`,
      'Replica 0 executes it and tells its client: done.': (world) =>
        answers(world) === 'done' && phases(world, '0.1') === 'executed preaccepted preaccepted',
      'That took one round trip.': (world) => world.nowMs === ROUND_TRIP_MS,
    }),
    beat((script) => script.settle(), {
      'The other two hear of the decision and execute it as well.': (world) => order(world) === '0.1 0.1 0.1',
      'Now the color is red everywhere.': (world) => values(world, 'color') === 'red red red',
      'There is no leader: the next command may begin at any replica, in the same way.': null,
      'Try it: write something at replica 2.': null,
    }),
  ],
}

export const APART: Chapter = {
  name: 'apart',
  title: 'Two that do not touch',
  beats: [
    beat((script) => script.propose(0, RED).propose(2, LARGE), {
      'Two clients write at the same moment.': (world) => answers(world) === 'waits waits',
      'One makes the color red at replica 0, the other makes the size large at replica 2.': (world) =>
        underWay(world, 'preAccept') === '0→1 0→2 2→0 2→1',
    }),
    beat((script) => script.step(2), {
      'Soon every replica knows both.': (world) =>
        [phases(world, '0.1'), phases(world, '2.1')].every((all) => !all.includes('unknown')),
      'But they are about different keys, so neither has to wait for the other.': (world) =>
        [0, 1, 2].every((id) => after(world, id, '0.1') === '0,0,0' && after(world, id, '2.1') === '0,0,0'),
    }),
    beat((script) => script.step(2), {
      'Both are decided after one round trip, as if each were alone.': (world) =>
        [0, 2].every((row) => decided(world, row) === `fast ${ROUND_TRIP_MS}`),
    }),
    beat((script) => script.settle(), {
      'Look at the order in which they were executed: replica 0 began with the color, replica 2 with the size.': (
        world,
      ) => order(world) === '0.1,2.1 0.1,2.1 2.1,0.1',
      'That is fine, because the data are the same in the end.': (world) =>
        values(world, 'color') === 'red red red' && values(world, 'size') === 'large large large',
      'With a leader, both commands would have gone through one machine and into one line.': null,
      'Here only those wait for each other that must.': null,
    }),
  ],
}

export const CONFLICT: Chapter = {
  name: 'conflict',
  title: 'Two that do',
  beats: [
    beat((script) => script.propose(0, RED).propose(2, BLUE), {
      'Now both clients write the color: red at replica 0, blue at replica 2.': (world) =>
        underWay(world, 'preAccept') === '0→1 0→2 2→0 2→1',
      'All replicas must end with the same color, so they must agree which one comes first.': null,
    }),
    beat((script) => script.step(2), {
      'Replica 1 hears of red first, and notes: blue comes after red. Replica 0 says the same.': (world) =>
        [0, 1].every((id) => after(world, id, '0.1') === '0,0,0' && after(world, id, '2.1') === '1,0,0'),
      'Only replica 2 saw blue first.': (world) => after(world, 2, '0.1') === '0,0,1',
    }),
    beat((script) => script.until(({ requests }) => requests[0]?.answer === 'done'), {
      'Two of three agree that red waits for nothing. That is enough: red is decided.': (world) =>
        answers(world) === 'done waits',
      'Nobody agrees with replica 2 that blue waits for nothing. So it asks once more: “Blue after red?”': (world) =>
        underWay(world, 'accept') === '2→0 2→1' && after(world, 2, '2.1') === '1,0,0',
    }),
    beat((script) => script.settle(), {
      'The others agree. Blue took two round trips instead of one.': (world) =>
        decided(world, 2) === `slow ${2 * ROUND_TRIP_MS}`,
      'Everybody executes red, then blue.': (world) => order(world) === '0.1,2.1 0.1,2.1 0.1,2.1',
      'The color is blue everywhere.': (world) => values(world, 'color') === 'blue blue blue',
    }),
  ],
}

export const CYCLE: Chapter = {
  name: 'cycle',
  title: 'A cycle and its order',
  beats: [
    beat(
      (script) =>
        script.propose(0, RED).propose(2, BLUE).send('hold', 'preAccept', 0, 1).send('hold', 'preAccept', 2, 1),
      {
        'The same two commands again, red and blue. But today the messages to replica 1 are delayed.': ({ messages }) =>
          [...messages.values()].every(({ to, held }) => held === (to === 1)),
      },
    ),
    beat((script) => script.step(2), {
      'Replica 0 knew red first. It says: blue comes after red.': (world) => after(world, 0, '2.1') === '1,0,0',
      'Replica 2 knew blue first. It says: red comes after blue.': (world) => after(world, 2, '0.1') === '0,0,1',
      'Replica 1 could settle it, but says nothing.': (world) =>
        phases(world, '0.1') === 'preaccepted unknown preaccepted',
    }),
    beat((script) => script.until((world) => decided(world, 0) !== 'open' && decided(world, 2) !== 'open'), {
      'No two agree, so all that was said counts: red waits for blue, and blue waits for red.': (world) =>
        after(world, 0, '0.1') === '0,0,1' && after(world, 2, '2.1') === '1,0,0',
      'That is a cycle. Neither can go first by itself.': (world) => order(world) === '  ',
    }),
    beat((script) => script.until(({ requests }) => requests.every(({ answer }) => answer !== null)), {
      'It does no harm. As soon as a replica knows the whole cycle, it goes by the numbers of the commands.': null,
      'These are the same everywhere: 0.1, which is red, comes first, then 2.1, which is blue.': (world) =>
        order(world) === '0.1,2.1 0.1,2.1 0.1,2.1',
    }),
    beat((script) => script.send('deliver', 'preAccept', 0, 1).send('deliver', 'preAccept', 2, 1).settle(), {
      'The delayed messages arrive at last, and change nothing.': (world) =>
        values(world, 'color') === 'blue blue blue',
    }),
  ],
}
