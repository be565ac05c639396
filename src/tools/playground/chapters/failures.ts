import { DISK_MS } from '../replica.ts'
import { LINK_MS } from '../world.ts'
import { beat, type Chapter, type Script } from './chapter.ts'
import { after, answers, at, LARGE, onDisks, order, phases, RED, underWay, values, vote, writing } from './claims.ts'

const ALL = [0, 1, 2]

export const CRASH: Chapter = {
  name: 'crash',
  title: 'A crash, and who finishes',
  beats: [
    beat((script) => script.propose(0, RED).step(2).do({ kind: 'crash', replica: 0 }), {
      'Replica 0 takes a command and tells the others. Then it crashes, before they can answer.': (world) =>
        !at(world, 0).up && phases(world, '0.1').endsWith('preaccepted preaccepted'),
      'Its client hears nothing: perhaps the command was done, perhaps not.': (world) => answers(world) === 'lost',
    }),
    beat((script) => script.propose(1, LARGE).until(({ requests }) => requests[1]?.answer === 'done'), {
      'The other two are a majority, and go on at once. Here replica 1 writes the size.': (world) =>
        answers(world) === 'lost done' && phases(world, '0.1').endsWith('preaccepted preaccepted'),
      'There is no leader to replace, so nobody has to wait for an election.': null,
    }),
    beat((script) => script.until((world) => underWay(world, 'recover') !== ''), {
      'A moment later, replica 1 finishes what replica 0 has begun, because it is the next in line.': (world) =>
        underWay(world, 'recover') === '1→2',
      'It asks replica 2 what it knows.': null,
    }),
    beat((script) => script.settle(), {
      'Both have noted red, so replica 0 may have told its client “done”. They make that true.': (world) =>
        values(world, 'color').endsWith('red red'),
    }),
    beat((script) => script.do({ kind: 'restart', replica: 0 }).settle(), {
      'Replica 0 comes back. It reads its disk, asks for what it has missed, and has the same data again.': (world) =>
        values(world, 'color') === 'red red red' && values(world, 'size') === 'large large large',
    }),
  ],
}

/** Up to the moment in which the two rules differ: replica 2 has voted, and then promises a higher ballot. */
function untilPromise(script: Script): Script {
  for (const { play } of LOST.beats.slice(0, 5)) play(script)
  return script
}

export const LOST: Chapter = {
  name: 'lost-command',
  title: 'Why earlier EPaxos lost commands',
  beats: [
    {
      begins: 'old',
      play: (script) =>
        script
          .do({ kind: 'by-hand' })
          .propose(0, RED)
          .send('deliver', 'preAccept', 0, 1)
          .send('deliver', 'preAccept', 0, 2)
          .write(),
      says: {
        'In 2019 Pierre Sutra found that EPaxos could lose commands. Here is how.': null,
        'Replica 0 proposes red, but the answers are slow.': (world) => underWay(world, 'preAcceptOk') === '1→0 2→0',
      },
    },
    beat(
      (script) =>
        script
          .takeOver(2, 1)
          .until((world) => underWay(world, 'validate') !== '')
          .send('deliver', 'validate', 2, 1)
          .write(),
      {
        'Replica 2 takes over, in ballot 3: a numbered try. Replica 1 helps, slowly.': (world) =>
          at(world, 1).known.get('0.1')?.ballot === 3 && underWay(world, 'validateOk') === '1→2',
      },
    ),
    beat(
      (script) =>
        script
          .takeOver(1, 0)
          .until((world) => vote(world, 1, 0, 1) !== 'none')
          .write(),
      {
        'Replica 1 takes over, too, in ballot 5. Nothing is decided, so it votes for “nothing”.': (world) =>
          vote(world, 1, 0, 1) === '5 nothing' && answers(world) === 'waits',
      },
    ),
    beat((script) => script.send('deliver', 'validateOk', 1, 2).write(), {
      'The help reaches replica 2. It votes for red, in ballot 3.': (world) => vote(world, 2, 0, 1) === '3 command',
    }),
    beat((script) => script.send('deliver', 'recover', 1, 2).write(), {
      'It promises to follow ballot 5.': (world) => underWay(world, 'recoverOk') === '2→1',
      'The old rule keeps one number for promise and vote, so its red now counts for ballot 5.': (world) =>
        vote(world, 2, 0, 1) === '5 command',
    }),
    beat((script) => script.send('deliver', 'accept', 1, 2).write(), {
      'Asked to vote for “nothing”, it says yes, but keeps red.': (world) =>
        underWay(world, 'acceptOk') === '2→1' && vote(world, 2, 0, 1) === '5 command',
    }),
    beat(
      (script) =>
        script
          .takeOver(2, 0)
          .until((world) => vote(world, 2, 0, 1) === '6 command')
          .write()
          .ask('accept', 'acceptOk', 2, 0)
          .send('deliver', 'commit', 2, 0),
      {
        'It takes over again, and decides red with replica 0. The client hears: done.': (world) =>
          answers(world) === 'done' && values(world, 'color') === 'red - red',
      },
    ),
    beat((script) => script.send('deliver', 'acceptOk', 2, 1), {
      'The late yes reaches replica 1: two of three for “nothing”.': (world) =>
        at(world, 1).known.get('0.1')?.phase === 'executed' && at(world, 1).known.get('0.1')?.isNoop === true,
    }),
    beat(
      (script) =>
        script
          .propose(1, { kind: 'get', key: 'color' })
          .ask('preAccept', 'preAcceptOk', 1, 2)
          .until(({ requests }) => requests[1]?.answer !== null),
      { 'A read there finds no color: the command is lost.': (world) => answers(world) === 'done no such key' },
    ),
    {
      begins: 'present',
      play: (script) => untilPromise(script).send('deliver', 'accept', 1, 2).write(),
      says: {
        'Today a vote keeps its own number, so replica 2 really votes for “nothing”.': (world) =>
          vote(world, 2, 0, 1) === '5 nothing',
      },
    },
    beat((script) => script.do({ kind: 'by-itself' }).send('deliver', 'acceptOk', 2, 1).settle(), {
      'All agree, and replica 0 proposes red anew. Only then the client hears: done.': (world) =>
        answers(world) === 'done' && values(world, 'color') === 'red red red' && order(world) === '0.2 0.2 0.2',
    }),
  ],
}

export const ONE_SYNC: Chapter = {
  name: 'one-sync',
  title: 'What one disk write buys',
  beats: [
    beat((script) => script.propose(0, RED), {
      'Memory forgets when the power fails, so a command must be on disks. But disks are slow.': null,
      [`Here a write to a disk takes ${DISK_MS} ms, and a message ${LINK_MS} ms.`]: null,
      'So replica 0 does not wait for its disk: the messages leave while it writes.': (world) =>
        writing(world) === 1 && underWay(world, 'preAccept') === '0→1 0→2',
    }),
    beat((script) => script.step(3), {
      'The other two write as well, and answer when the command is on their disks.': (world) =>
        onDisks(world, 'pre', 0) === 3 && underWay(world, 'preAcceptOk') === '1→0 2→0',
    }),
    beat((script) => script.step(), {
      [`After ${2 * LINK_MS + DISK_MS} ms the client hears: done. It has waited for one write.`]: (world) =>
        answers(world) === 'done' && world.nowMs === 2 * LINK_MS + DISK_MS,
      [`With three writes in a row (here, there, and the decision) it would be ${2 * LINK_MS + 3 * DISK_MS} ms.`]: null,
    }),
    beat(
      (script) => {
        for (const replica of ALL) script.do({ kind: 'crash', replica })
      },
      {
        'Now the power fails everywhere.': (world) => world.replicas.every(({ up }) => !up),
        'No disk says that red was decided: nobody had written that yet.': (world) => onDisks(world, 'com', 0) === 0,
      },
    ),
    beat(
      (script) => {
        for (const replica of ALL) script.do({ kind: 'restart', replica })
        script.settle()
      },
      {
        'But all three disks have the command, and say that nothing comes before it.': (world) =>
          onDisks(world, 'pre', 0) === 3 && [0, 1, 2].every((id) => after(world, id, '0.1') === '0,0,0'),
        'From that the replicas find out what was decided.': (world) => order(world) === '0.1 0.1 0.1',
        'What the client was told is still true: red.': (world) => values(world, 'color') === 'red red red',
      },
    ),
  ],
}
