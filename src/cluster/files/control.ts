/** Joins the survey, the monitor and the gate, which keep files on a majority of the voters. */

import type { Logger } from '../../base/log.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import type { Store } from '../../store/replica.ts'
import { stepsIn } from '../../store/state/commands.ts'
import { until } from '../forward.ts'
import type { PeerEndpoint } from '../link/peer-method.ts'
import type { FilesPort } from '../members/ports.ts'
import { FileGate } from './gate.ts'
import { FileMonitor } from './monitor.ts'
import { filesOfQueueCommand, filesOfStep } from './references.ts'
import type { FileReplicator } from './replicator.ts'
import { Survey } from './survey.ts'

export interface FileControlDeps extends PeerEndpoint {
  readonly clock: TimerClock
  readonly store: Store
  readonly replicators: readonly FileReplicator[]
  readonly log: Logger
}

export interface FileControl {
  /** The caller disposes of it. */
  readonly monitor: FileMonitor
  readonly forMembers: FilesPort
  /** On the leader: these propose a command once its files are on a majority of the voters. */
  readonly propose: Store['state']['proposeLocally']
  readonly proposeQueued: Store['queue']['propose']
}

export function openFileControl(deps: FileControlDeps): FileControl {
  const { clock, nodeId, peers, handlers, replicators, log } = deps
  const { member, queue, state } = deps.store
  const status = () => member.status()
  const whenApplied = (index: number, timeoutMs: number) =>
    until(clock, member, () => member.appliedIndex >= index, timeoutMs)
  const survey = new Survey({
    clock,
    nodeId,
    replicators,
    peers,
    whenApplied,
    appliedIndex: () => member.appliedIndex,
    sendCommitIndex: () => member.sendCommitIndex(),
  })
  handlers.register({ calls: survey.calls })
  const kinds = replicators.map(({ kind }) => kind)
  const nameOf = (id: number) => `${state.node(id)?.name ?? '?'} (node ${id})`
  const monitor = new FileMonitor({ clock, survey, kinds, status, nameOf, log })
  const gate = new FileGate({
    clock,
    status,
    whenApplied,
    replicators,
    census: () => monitor.census(),
    recheck: ids => survey.census(ids),
  })
  return {
    monitor,
    forMembers: {
      change: guarded => gate.change(guarded),
      missingOn: id => monitor.missingOn(id),
      lost: () => monitor.lost(),
    },
    propose(command) {
      const files = stepsIn(command).flatMap(filesOfStep)
      if (files.length === 0) return state.proposeLocally(command)
      return gate.write(files, () => state.proposeLocally(command))
    },
    proposeQueued(command) {
      const files = filesOfQueueCommand(command)
      if (files.length === 0) return queue.propose(command)
      return gate.write(files, () => queue.propose(command))
    },
  }
}
