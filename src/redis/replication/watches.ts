/** `WATCH`, `UNWATCH`, and the check of the watched keys before a transaction. */

import { nameOf } from '../command-table.ts'
import { qualifiedKey, splitQualifiedKey } from '../databases.ts'
import { expireIfDue, type Outcome } from '../execute.ts'
import { encodeReply, nullArray } from '../reply.ts'
import type { Args, Request } from '../types.ts'
import type { RequestContext } from './context.ts'
import type { Interests, Watch } from './interests.ts'
import type { Batch } from './messages.ts'
import { Refusal } from './refusals.ts'

const keysMax = 100_000
const ok: Outcome = { reply: '+OK\r\n' }

/** Returns undefined if the request must be executed. */
export function applyWatches(
  interests: Interests,
  context: RequestContext,
  stream: number,
  batch: Batch,
  request: Request,
): Outcome | undefined {
  if ('transaction' in request) {
    const watch = interests.watchOf(stream, batch.session)
    for (const key of watch?.keys ?? []) expireIfDue(context, ...splitQualifiedKey(key))
    const isTripped = watch?.isTripped === true || context.changedKeys.length > 0
    return isTripped ? { reply: encodeReply(nullArray, batch.protocol) } : undefined
  }
  const { command, database = 0 } = request
  const name = nameOf(command)
  if (name === 'unwatch' && command.length === 1) {
    interests.unwatch(stream, batch.session)
    return ok
  }
  if (name !== 'watch') return undefined
  if (command.length === 1)
    throw new Refusal("-ERR wrong number of arguments for 'watch' command\r\n")
  const keys = command.slice(1).map(key => qualifiedKey(database, key))
  addKeys(interests, context, interests.watch(stream, batch), keys)
  return ok
}

function addKeys(interests: Interests, context: RequestContext, watch: Watch, keys: Args): void {
  if (watch.keys.size + keys.length > keysMax) {
    throw new Refusal(`-ERR a connection may watch at most ${keysMax} keys\r\n`)
  }
  // A key that has already expired must not trip the new watch.
  for (const key of keys) expireIfDue(context, ...splitQualifiedKey(key))
  for (const key of context.changedKeys.splice(0)) interests.changed(watch.appId, key)
  for (const key of keys) interests.addKey(watch, key)
}
