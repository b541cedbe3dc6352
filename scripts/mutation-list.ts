// biome-ignore-all lint/style/noExcessiveLinesPerFile: a single table, looked up by number
/** Known bugs of Raft systems as edits of fnd's sources. `--only` selects them by number. */

/** A test suite. Those of a mutation run in order until one fails. */
export type Suite =
  | 'simulation'
  | 'queue'
  | 'files'
  | 'redis'
  | 'raft'
  | 'driver'
  | 'store'
  | 'install'
  | 'crash'

export interface Edit {
  readonly file: string
  readonly find: string
  readonly replace: string
}

export interface Mutation {
  readonly number: string
  readonly name: string
  readonly edits: readonly Edit[]
  readonly suites: readonly Suite[]
}

const core: readonly Suite[] = ['simulation', 'raft']

function singleEdit(
  number: string,
  name: string,
  suites: readonly Suite[],
  file: string,
  find: string,
  replace: string,
): Mutation {
  return { number, name, suites, edits: [{ file, find, replace }] }
}

const raft = 'src/raft'
const redis = 'src/redis/replication'
const leader = `${raft}/core/leader.ts`

export const mutations: readonly Mutation[] = [
  singleEdit(
    '1',
    'a vote is sent before it is durable',
    core,
    `${raft}/core/core.ts`,
    'entries.length > 0 || hard.term !== before.term || hard.vote !== before.vote',
    'entries.length > 0',
  ),
  singleEdit(
    '2',
    'an append is acknowledged before it is durable',
    core,
    `${raft}/driver.ts`,
    'this.#route(ready.messages)\n    const',
    'this.#route([...ready.messages, ...ready.responses])\n    const',
  ),
  singleEdit(
    '2b',
    'a leader counts its own entries before they are durable',
    core,
    leader,
    "state.send('MsgAppResp', state.id, { index: state.log.lastIndex })",
    'state.progress.get(state.id)?.recordAck(state.log.lastIndex)',
  ),
  singleEdit(
    '3',
    'entries of older terms are committed by counting',
    core,
    leader,
    'index <= log.commit || log.term(index) !== state.term',
    'index <= log.commit',
  ),
  singleEdit(
    '4',
    'a new leader appends no entry of its term',
    core,
    leader,
    "  append(state, [{ kind: 'normal', bytes: noBytes }])\n  broadcastAppend",
    '  broadcastAppend',
  ),
  singleEdit(
    '5',
    'reads are served before the first commit of the term',
    core,
    leader,
    '  if (log.term(log.commit) !== state.term) return\n',
    '',
  ),
  singleEdit(
    '6',
    'rounds of reads share a number (etcd#20418)',
    core,
    `${raft}/core/readindex.ts`,
    'this.#round += 1',
    'this.#round = 1',
  ),
  singleEdit(
    '7',
    'a new leader changes the membership before its first commit',
    core,
    leader,
    'state.pendingConfIndex = state.log.lastIndex',
    'state.pendingConfIndex = 0',
  ),
  singleEdit(
    '8',
    'two membership changes are pending at once',
    core,
    leader,
    '  if (state.pendingConfIndex > state.log.applied) return false\n',
    '',
  ),
  singleEdit(
    '9',
    'a node campaigns with an unapplied membership change',
    core,
    `${raft}/core/election.ts`,
    ' || state.log.hasUnappliedConfChange()) return',
    ') return',
  ),
  singleEdit(
    '10',
    'learners count towards the quorum',
    core,
    leader,
    'const index = committedIndex(voters, votersOutgoing, state',
    'const index = committedIndex([...voters, ...state.conf.learners], votersOutgoing, state',
  ),
  {
    number: '11',
    name: 'a learner refuses its vote',
    suites: core,
    edits: [
      {
        file: `${raft}/core/election.ts`,
        find: 'import { votersOf }',
        replace: 'import { isVoter, votersOf }',
      },
      {
        file: `${raft}/core/election.ts`,
        find: 'if (mayVote && ',
        replace: 'if (mayVote && isVoter(state.conf, state.id) && ',
      },
    ],
  },
  singleEdit(
    '12',
    'next falls to match or below after a rejection',
    core,
    `${raft}/core/progress.ts`,
    'Math.max(this.match + 1, Math.min(rejected, guess + 1))',
    'Math.max(1, Math.min(rejected, guess + 1))',
  ),
  singleEdit(
    '13',
    'a stale rejection lowers match',
    core,
    `${raft}/core/progress.ts`,
    '      if (rejected <= this.match) return false\n',
    '      this.match = Math.min(this.match, rejected)\n',
  ),
  singleEdit(
    '14',
    'the median match index is taken without sorting (openraft#1802)',
    core,
    `${raft}/core/quorum.ts`,
    '  let highest = 0\n',
    '  let highest = ackedBy(voters[(voters.length - 1) >> 1] ?? 0)\n  if (quorum > 0) return highest\n',
  ),
  singleEdit(
    '15',
    'an acknowledgement of an earlier term counts',
    ['raft'],
    `${raft}/core/core.ts`,
    'if (hasTerm && term < state.term) {',
    "if (hasTerm && term < state.term && type !== 'MsgAppResp') {",
  ),
  singleEdit(
    '16',
    'a pre-vote raises the term',
    core,
    `${raft}/core/core.ts`,
    "if (type === 'MsgPreVote' || (type === 'MsgPreVoteResp' && !received.reject)) return true",
    "if (type === 'MsgPreVoteResp' && !received.reject) return true",
  ),
  singleEdit(
    '17',
    'the higher term of a rejected pre-vote is ignored',
    ['raft'],
    `${raft}/core/core.ts`,
    "(type === 'MsgPreVoteResp' && !received.reject)) return true",
    "type === 'MsgPreVoteResp') return true",
  ),
  singleEdit(
    '18',
    'late pre-votes count as votes',
    core,
    `${raft}/core/candidate.ts`,
    "if (state.role === (isPre ? 'pre-candidate' : 'candidate')) countVote",
    "if (state.role !== 'candidate' ? isPre : true) countVote",
  ),
  singleEdit(
    '19',
    'a duplicate append truncates below the commit index',
    core,
    `${raft}/core/log.ts`,
    'const same = this.#countSame(entries)',
    'const same = 0',
  ),
  singleEdit(
    '20',
    "a heartbeat commits beyond the follower's log",
    core,
    leader,
    'Math.min(member.match, state.log.commit)',
    'state.log.commit',
  ),
  singleEdit(
    '21',
    'a stale snapshot rolls the state back',
    core,
    `${raft}/core/follower.ts`,
    'index <= log.commit || !isMember',
    '!isMember',
  ),
  singleEdit(
    '22',
    'only a status report leaves the snapshot state (etcd#10308)',
    ['raft'],
    leader,
    '  else if (member.match + 1 >= log.firstIndex) member.becomeReplicate()\n',
    '',
  ),
  singleEdit(
    '23',
    'a full window blocks commit index updates (etcd#14633)',
    core,
    leader,
    '  if (member.isPaused) return false\n',
    '  if (member.isPaused || member.inflights.isFull) return false\n',
  ),
  singleEdit(
    '24',
    'a follower behind the compacted log gets no snapshot',
    core,
    leader,
    'if (logTerm === undefined) return sendSnapshot(state, member)',
    'if (logTerm === undefined) return false',
  ),
  singleEdit(
    '25',
    'records are read without their checksums',
    ['simulation', 'store', 'crash'],
    'src/store/log/records.ts',
    'record.length < headerBytes || view.getUint32(4, true) !== crc32c(record, checksumFrom)',
    'record.length < headerBytes || (checksumFrom < 0 && crc32c(record) === 0)',
  ),
  {
    number: '25b',
    name: 'a log with missing entries is silently truncated',
    suites: ['store', 'crash'],
    edits: [
      {
        file: 'src/store/log/tree.ts',
        find: 'if (!isNext) throw new StartError(missingEntriesMessage(last + 1, segment.first - 1))',
        replace: 'if (!isNext) break',
      },
      {
        file: 'src/store/log/tree.ts',
        find: 'if (last < commit) throw new StartError(missingEntriesMessage(last + 1, commit))',
        replace: 'void commit',
      },
    ],
  },
  singleEdit(
    '26',
    'a snapshot is renamed without a sync of its directory',
    ['install', 'crash'],
    'src/store/snapshot/file.ts',
    '  renameSync(staged, path)\n  fsyncDirSync(dir)\n',
    '  renameSync(staged, path)\n',
  ),
  singleEdit(
    '27',
    'the applied index is in a transaction of its own',
    ['crash', 'simulation'],
    'src/store/state/db.ts',
    '      this.#tx.run(\n        `UPDATE meta',
    "      this.#db.run('COMMIT')\n      this.#db.run('BEGIN IMMEDIATE')\n" +
      '      this.#tx.run(\n        `UPDATE meta',
  ),
  singleEdit(
    '31',
    'writing continues after a failed write ("fsyncgate")',
    ['simulation', 'store'],
    `${raft}/writer.ts`,
    '      } else this.#options.onFail(error)\n',
    '      } else this.write(ready, late)\n',
  ),
  singleEdit(
    '32',
    'the log is compacted before the state is flushed',
    ['simulation'],
    'src/raft/compaction.ts',
    '    this.#machine.flush((error, durableIndex) => {\n',
    '    const flush = (done: (error: Error | undefined, index: number) => void) =>\n' +
      '      done(undefined, this.#machine.appliedIndex)\n' +
      '    flush((error, durableIndex) => {\n',
  ),
  singleEdit(
    '33',
    'election messages do not carry the commit index',
    ['simulation', 'raft'],
    `${raft}/core/election.ts`,
    "  if (state.role === 'leader' || index <= state.log.commit) return\n",
    '  if (index >= 0) return\n',
  ),
  singleEdit(
    '34',
    'a vote is granted without comparing logs',
    ['simulation', 'raft'],
    `${raft}/core/election.ts`,
    'if (mayVote && state.log.isUpToDate(request.index, request.logTerm)) {',
    'if (mayVote) {',
  ),
  singleEdit(
    '35',
    'a leader without a quorum does not step down',
    ['raft'],
    leader,
    '  if (!isActive) state.becomeFollower(state.term, 0)\n',
    '',
  ),
  singleEdit(
    '36',
    'entries applied during a write need not be durable',
    ['simulation'],
    `${raft}/core/log.ts`,
    'Math.min(stableIndex, this.#handedOutIndex, this.#commit)',
    'this.#commit',
  ),
  singleEdit(
    '37',
    'applied entries are lost when their transaction fails',
    ['crash'],
    'src/store/state/db.ts',
    '      if (this.#unsettled.length > 0) this.#reapply()\n',
    '      if (this.#unsettled.length > 0) this.#at = this.#settled\n',
  ),
  singleEdit(
    '38',
    'the journal is overwritten before its checkpoint',
    ['simulation', 'store'],
    'src/store/log/journal.ts',
    'return this.#last[this.#active === 0 ? 1 : 0] <= this.#checkpointed',
    'return true',
  ),
  singleEdit(
    '38b',
    'a checkpoint is recorded before it is durable',
    ['simulation', 'store'],
    'src/store/log/log.ts',
    'this.#tree.write(write, writeNumber, error => {\n',
    'this.#journal.markCheckpointed(writeNumber)\n    this.#tree.write(write, writeNumber, error => {\n',
  ),
  singleEdit(
    '39',
    'sectors are read without their checksums',
    ['simulation', 'store'],
    'src/store/log/journal-sectors.ts',
    "  if (view.getUint32(0, true) !== crc32c(bytes, checksumFrom)) return 'damaged'\n",
    "  if (checksumFrom < 0 && crc32c(bytes) === 0) return 'damaged'\n",
  ),
  singleEdit(
    '39b',
    'a damaged sector counts as torn',
    ['simulation', 'store'],
    'src/store/log/journal-sectors.ts',
    "if (sector === 'damaged') throw corruptionError(",
    "if (sector === 'damaged') return undefined\n  if (at < 0) throw corruptionError(",
  ),
  singleEdit(
    '39c',
    'a torn write counts as complete',
    ['simulation', 'store'],
    'src/store/log/journal-sectors.ts',
    'return isComplete ? { number, bytes } : undefined',
    'return isComplete || first.length > 0 ? { number, bytes } : undefined',
  ),
  singleEdit(
    '39d',
    'a journal with a missing write is silently truncated',
    ['simulation', 'store'],
    'src/store/log/journal-sectors.ts',
    '  if (lastNumber > expected()) {\n',
    '  if (lastNumber < 0) {\n',
  ),
  singleEdit(
    '39e',
    'journal writes found at startup are not flushed',
    ['simulation', 'store'],
    'src/store/log/journal.ts',
    '    files.flush()\n',
    '',
  ),
  singleEdit(
    '40',
    'the checkpoint number covers a write that LMDB does not hold',
    ['simulation', 'store'],
    'src/store/log/log.ts',
    'this.#tree.write(write, writeNumber, error => {\n',
    'this.#tree.write(write, writeNumber + 1, error => {\n',
  ),
  singleEdit(
    '40b',
    'the checkpoint number is never advanced',
    ['simulation', 'store'],
    'src/store/log/tree.ts',
    "put.push(['hard', encodeHardState({ hardState, settled })])",
    "put.push(['hard', encodeHardState({ hardState, settled: this.#checkpointed ?? 0 })])",
  ),
  singleEdit(
    '40c',
    'numbers of torn writes are used again',
    ['store'],
    'src/store/log/journal-sectors.ts',
    '  return { writes, lastNumber }\n',
    '  return { writes, lastNumber: expected() - 1 }\n',
  ),
  singleEdit(
    '41',
    'entries replaced during a checkpoint are lost',
    ['simulation', 'store'],
    'src/store/log/log.ts',
    'this.#dropTailBelow(Math.min(last + 1, this.#writtenFrom))',
    'this.#dropTailBelow(last + 1)',
  ),
  singleEdit(
    '42',
    'entries are compacted before their commit index is durable',
    ['simulation', 'store'],
    'src/store/log/log.ts',
    '    const bytes = encodeJournalWrite(write)\n',
    '    this.#dropThrough = write.dropThrough\n    const bytes = encodeJournalWrite(write)\n',
  ),
  singleEdit(
    '43',
    'compaction stalls while droppable entries remain in the log',
    ['driver'],
    'src/raft/compaction.ts',
    '    if (this.#compactableIndex() < this.#window.firstIndex) return\n',
    '    if (this.#compactableIndex() < this.#window.firstIndex) return\n' +
      '    if (this.#droppableIndex >= this.#log.firstIndex) return\n',
  ),
  singleEdit(
    '28',
    "idempotency keys expire by each node's own clock",
    ['queue'],
    'src/store/queue/transaction.ts',
    'row.untilMs > this.#totals.nowMs ? row',
    'row.untilMs > Date.now() ? row',
  ),
  singleEdit(
    '29',
    'the late result of an earlier attempt counts',
    ['queue'],
    'src/store/queue/apply.ts',
    "row.state === 'held' || row.attempt !== end.attempt",
    "row.state === 'held'",
  ),
  singleEdit(
    '29b',
    'a lease token stays valid after its call is dispatched again',
    ['queue'],
    'src/queue/dispatch.ts',
    'lease.token === grant.token && ',
    '',
  ),
  singleEdit(
    '44',
    'the log is compacted before the queue is flushed',
    ['queue'],
    'src/store/machine.ts',
    'next(at + 1, cause, Math.min(durableIndex, index))',
    'next(at + 1, cause, durableIndex)',
  ),
  singleEdit(
    '45',
    'the voters change before the files are copied',
    ['files'],
    'src/cluster/files/census.ts',
    'if (underReplicated.length > 0) {',
    'if (false) {',
  ),
  singleEdit(
    '46',
    'an unresponsive node counts as holding every file',
    ['files'],
    'src/cluster/files/census.ts',
    'const reports = [...census]',
    'const reports = conf.voters.map(id => [id, census.get(id) ?? { missing: new Map() }])',
  ),
  singleEdit(
    '47',
    'a Redis read is answered without a confirmation',
    ['redis'],
    `${redis}/epoch.ts`,
    'member.read(isConfirmed =>',
    ';(run => run(true))(isConfirmed =>',
  ),
  singleEdit(
    '48',
    'a Redis read shows uncommitted rows',
    ['redis'],
    `${redis}/epoch.ts`,
    '(this.#held[0]?.sequence ?? Infinity) <= sequence',
    'this.#held.length > 0',
  ),
  singleEdit(
    '49',
    'batches are sent again without a fence',
    ['redis'],
    `${redis}/sessions.ts`,
    'if (this.#sent.size === 0) this.#restart()',
    'if (true) this.#restart()',
  ),
  singleEdit(
    '50',
    'batches are sent again after a snapshot',
    ['redis'],
    `${redis}/sessions.ts`,
    'for (const call of [...this.#sent.values()]) this.#finish(call, undefined)',
    '',
  ),
  singleEdit(
    '51',
    'a watch survives a leader change',
    ['redis'],
    `${redis}/executor.ts`,
    'interests.watch(stream, batch).isTripped = true',
    '',
  ),
  singleEdit(
    '52',
    'Redis uses the wall clock alone',
    ['redis'],
    `${redis}/executor.ts`,
    'Math.max(this.#nowMs, slowMs, this.#ports.wallMs())',
    'this.#ports.wallMs()',
  ),
  singleEdit(
    '53',
    'the executor forgets rows before they are on disk',
    ['redis'],
    `${redis}/epoch.ts`,
    'const durable = db.durablePosition',
    'const durable = db.position',
  ),
  singleEdit(
    '54',
    'a served waiter keeps waiting',
    ['redis'],
    `${redis}/executor.ts`,
    'this.#interests.removeWaiter(waiter)',
    '',
  ),
]
