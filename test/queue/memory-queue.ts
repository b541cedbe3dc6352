/** The queue's state machine without a log or a disk. */

import { applyToQueue } from '../../src/store/queue/apply.ts'
import type { NewCall, QueueCommand } from '../../src/store/queue/commands.ts'
import { QueueReads } from '../../src/store/queue/reads.ts'
import { WriteBackCache } from '../../src/store/queue/write-back-cache.ts'
import { aCall, limits } from '../store/queue/calls.ts'
import { MemoryRecords } from '../store/queue/memory-records.ts'

export function memoryQueue() {
  const rows = new WriteBackCache(new MemoryRecords())
  const apply = (command: QueueCommand) => applyToQueue(rows, command)
  let count = 0
  const keep = (length: number, fields: Partial<NewCall> = {}) =>
    apply({
      type: 'keep',
      atMs: 0,
      limits,
      calls: Array.from({ length }, () => aCall(`c${++count}`, fields)),
    })
  return Object.assign(new QueueReads({ rows }), { apply, keep, isReadable: true })
}
