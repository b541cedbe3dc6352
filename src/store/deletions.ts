/** Recognizes the log entries that may use the disk's reserve, because they help to free space. */
import { decodeEntry, isQueueEntry } from './queue/entry.ts'
import { isRedisDeletion, isRedisEntry } from './redis/entry.ts'
import { decodeCommand } from './state/codec.ts'
import { stepsIn } from './state/commands.ts'

/** Also true for the empty entry of a new leader, without which it could commit no deletion. */
export function isDeletion(bytes: Uint8Array): boolean {
  if (bytes.length === 0) return true
  if (isRedisEntry(bytes)) return isRedisDeletion(bytes)
  if (isQueueEntry(bytes)) return ['cancel', 'drop', 'sweep'].includes(decodeEntry(bytes).type)
  const command = decodeCommand(bytes)
  // Below the floor, a cluster takes no deletion until its version has been raised.
  if (command.type === 'cluster.version') return true
  return stepsIn(command).every(({ type }) => type.endsWith('.delete'))
}
