import { FndError } from '../../base/errors.ts'
import type { Clock } from '../../base/time/clock.ts'
import type { Node } from '../../model/objects.ts'
import type { Store } from '../../store/replica.ts'
import type { Command } from '../../store/state/commands.ts'
import type { Forwarder } from '../forward.ts'
import type { NodeRows } from './ports.ts'

export function makeNodeRows(store: Store, forwarder: Forwarder, clock: Clock): NodeRows {
  const { state } = store
  let cached: readonly Node[] | undefined
  store.onNodes(() => {
    cached = undefined
  })
  const change = async (command: Command): Promise<void> => {
    const outcome = await forwarder.propose(command)
    if (!outcome.ok) throw new FndError(outcome.code)
  }
  return {
    nodes: () => {
      cached ??= state.nodes()
      return cached
    },
    nextNodeId: () => state.nextNodeId(),
    get commandVersion() {
      return state.clusterVersion()
    },
    setState: (id, wanted, audit) =>
      change({ type: 'node.update', id, atMs: clock.nowMs(), patch: { state: wanted }, audit }),
    removeRow: id => change({ type: 'node.remove', id }),
    raiseVersion: to => change({ type: 'cluster.version', version: to }),
  }
}
