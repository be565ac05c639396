import { DISK_MS } from '../replica.ts'
import { LINK_MS } from '../world.ts'
import { beat, type Chapter, type Script } from './chapter.ts'
import { after, at, inFlight, LARGE, onDisks, order, phases, RED, results, values, vote, writing } from './claims.ts'

const ALL = [0, 1, 2]

export const CRASH: Chapter = {
  name: 'crash',
  title: 'Crash and recovery',
  beats: [
    beat((script) => script.propose(0, RED).step(2).do({ kind: 'crash', replica: 0 }), {
      'Replica 0 proposes a command to the others, and crashes before they can reply.': (world) =>
        !at(world, 0).up && phases(world, '0.1').endsWith('preaccepted preaccepted'),
      'Its client gets no response: the outcome is unknown.': (world) => results(world) === 'lost',
    }),
    beat((script) => script.propose(1, LARGE).until(({ requests }) => requests[1]?.result === 'done'), {
      'The other two are a majority, so they continue immediately. Here replica 1 writes the size.': (world) =>
        results(world) === 'lost done' && phases(world, '0.1').endsWith('preaccepted preaccepted'),
      'There is no leader to replace, so there is no election pause.': null,
    }),
    beat((script) => script.until((world) => inFlight(world, 'recover') !== ''), {
      'A moment later, replica 1 recovers the unfinished command of replica 0, because it is next in line.': (world) =>
        inFlight(world, 'recover') === '1→2',
      'It asks replica 2 what it knows.': null,
    }),
    beat((script) => script.settle(), {
      'Both have pre-accepted red, so replica 0 may already have acknowledged it, and they cannot ask.': null,
      'An acknowledged write must never be lost, so they commit red.': (world) =>
        values(world, 'color').endsWith('red red'),
    }),
    beat((script) => script.do({ kind: 'restart', replica: 0 }).settle(), {
      'Replica 0 restarts. It replays its journal, fetches what it missed, and has the same data again.': (world) =>
        values(world, 'color') === 'red red red' && values(world, 'size') === 'large large large',
    }),
  ],
}

/** Plays up to the point where the two rules differ: replica 2 has voted, and then promises a higher ballot. */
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
      sentences: {
        'In 2019 Pierre Sutra found that EPaxos could lose commands.': null,
        'Replica 0 proposes red, but the replies are slow.': (world) => inFlight(world, 'preAcceptOk') === '1→0 2→0',
      },
    },
    beat(
      (script) =>
        script
          .takeOver(2, 1)
          .until((world) => inFlight(world, 'validate') !== '')
          .send('deliver', 'validate', 2, 1)
          .write(),
      {
        'Replica 2 starts recovery in ballot 3, a numbered attempt. Replica 1 replies slowly.': (world) =>
          at(world, 1).known.get('0.1')?.ballot === 3 && inFlight(world, 'validateOk') === '1→2',
      },
    ),
    beat(
      (script) =>
        script
          .takeOver(1, 0)
          .until((world) => vote(world, 1, 0, 1) !== 'none')
          .write(),
      {
        'Replica 1 also starts recovery, in ballot 5.': null,
        'The proposer replies that red is unacknowledged, so replica 1 safely votes for a no-op.': (world) =>
          vote(world, 1, 0, 1) === '5 nothing' && results(world) === 'waits',
      },
    ),
    beat((script) => script.send('deliver', 'validateOk', 1, 2).write(), {
      'The slow reply reaches replica 2. It votes for red, in ballot 3.': (world) =>
        vote(world, 2, 0, 1) === '3 command',
    }),
    beat((script) => script.send('deliver', 'recover', 1, 2).write(), {
      'It then promises ballot 5.': (world) => inFlight(world, 'recoverOk') === '2→1',
      'The old rule stores one ballot for both promise and vote, so its red now counts for ballot 5.': (world) =>
        vote(world, 2, 0, 1) === '5 command',
    }),
    beat((script) => script.send('deliver', 'accept', 1, 2).write(), {
      'Asked to accept the no-op, it agrees but keeps red.': (world) =>
        inFlight(world, 'acceptOk') === '2→1' && vote(world, 2, 0, 1) === '5 command',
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
        'It recovers again, and commits red with replica 0. The write is acknowledged.': (world) =>
          results(world) === 'done' && values(world, 'color') === 'red - red',
      },
    ),
    beat((script) => script.send('deliver', 'acceptOk', 2, 1), {
      'The late agreement reaches replica 1: a majority for the no-op.': (world) =>
        at(world, 1).known.get('0.1')?.phase === 'executed' && at(world, 1).known.get('0.1')?.isNoop === true,
    }),
    beat(
      (script) =>
        script
          .propose(1, { kind: 'get', key: 'color' })
          .ask('preAccept', 'preAcceptOk', 1, 2)
          .until(({ requests }) => requests[1]?.result !== null),
      { 'A read there finds no color: the command is lost.': (world) => results(world) === 'done no such key' },
    ),
    {
      begins: 'present',
      play: (script) => untilPromise(script).send('deliver', 'accept', 1, 2).write(),
      sentences: {
        'Today a vote keeps its own ballot, so replica 2 really accepts the no-op.': (world) =>
          vote(world, 2, 0, 1) === '5 nothing',
      },
    },
    beat((script) => script.do({ kind: 'by-itself' }).send('deliver', 'acceptOk', 2, 1).settle(), {
      'All agree, and replica 0 proposes red again. Only then is it acknowledged.': (world) =>
        results(world) === 'done' && values(world, 'color') === 'red red red' && order(world) === '0.2 0.2 0.2',
    }),
  ],
}

export const ONE_SYNC: Chapter = {
  name: 'one-sync',
  title: 'Durability with one disk write',
  beats: [
    beat((script) => script.propose(0, RED), {
      'Memory is lost when the power fails, so a command must reach the disks. But disks are slow.': null,
      [`Here a disk write takes ${DISK_MS} ms, and a message ${LINK_MS} ms.`]: null,
      'So replica 0 does not wait for its disk: it sends the messages while it writes.': (world) =>
        writing(world) === 1 && inFlight(world, 'preAccept') === '0→1 0→2',
    }),
    beat((script) => script.step(3), {
      'The other two write as well, and reply once the command is durable.': (world) =>
        onDisks(world, 'pre', 0) === 3 && inFlight(world, 'preAcceptOk') === '1→0 2→0',
    }),
    beat((script) => script.step(), {
      [`After ${2 * LINK_MS + DISK_MS} ms the client gets its response. It has waited for only one disk write.`]: (
        world,
      ) => results(world) === 'done' && world.nowMs === 2 * LINK_MS + DISK_MS,
      [`Three sequential writes (proposer, peers, commit record) would take ${2 * LINK_MS + 3 * DISK_MS} ms.`]: null,
      'If one peer were down or far away, as across regions, replica 0 would also wait for its commit record.': null,
    }),
    beat(
      (script) => {
        for (const replica of ALL) script.do({ kind: 'crash', replica })
      },
      {
        'Now the power fails everywhere.': (world) => world.replicas.every(({ up }) => !up),
        'No disk records that red was committed: no replica had written that yet.': (world) =>
          onDisks(world, 'com', 0) === 0,
      },
    ),
    beat(
      (script) => {
        for (const replica of ALL) script.do({ kind: 'restart', replica })
        script.settle()
      },
      {
        'But all three disks have the command, with no dependencies.': (world) =>
          onDisks(world, 'pre', 0) === 3 && [0, 1, 2].every((id) => after(world, id, '0.1') === '0,0,0'),
        'From that, recovery reconstructs the commit.': (world) => order(world) === '0.1 0.1 0.1',
        'The acknowledged write survives: the color is red.': (world) => values(world, 'color') === 'red red red',
      },
    ),
  ],
}
