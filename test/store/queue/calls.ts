/** Sample calls for the tests of the queue. */

import type { Limits } from '../../../src/config/queue.ts'
import type { AttemptEnd, NewCall } from '../../../src/store/queue/commands.ts'
import type { Store, StoreOptions } from '../../../src/store/replica.ts'
import { commandVersion } from '../../../src/store/state/codec.ts'
import { openAlone } from '../sample.ts'

export const limits: Limits = {
  waitingMax: 1e9,
  bytesMax: 1e12,
  idempotencyMax: 1e6,
  doneMax: 1e6,
}

const encoder = new TextEncoder()

export function aCall(id: string, changes: Partial<NewCall> = {}): NewCall {
  const request = { head: encoder.encode('{}'), body: encoder.encode(`body of ${id}`) }
  return { id, fnId: 'f', dueMs: 0, orderKey: '', waitingMax: 1e9, request, ...changes }
}

export function anEnd(id: string, changes: Partial<AttemptEnd> = {}): AttemptEnd {
  return {
    id,
    attempt: 1,
    outcome: 'done',
    dueMs: 0,
    keepMs: 3_600_000,
    startedMs: 1,
    endedMs: 2,
    nodeId: 1,
    status: 200,
    error: '',
    followUps: [],
    answer: { head: encoder.encode('{}'), body: encoder.encode(`answer to ${id}`) },
    ...changes,
  }
}

/** Opens a store in a cluster whose members all support the queue. */
export async function openQueueing(
  dataDir: string,
  options: Partial<StoreOptions> = {},
): Promise<Store> {
  const onFatal = (error: Error) => {
    throw error
  }
  const store = await openAlone({ dataDir, onFatal, ...options })
  if (store.state.clusterVersion() < commandVersion) {
    await store.state.proposeLocally({ type: 'cluster.version', version: commandVersion })
  }
  return store
}
