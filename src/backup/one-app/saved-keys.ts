/** Runs Redis commands on an app's rows in an unpacked backup. Changes stay in memory. */

import { assert } from '../../base/errors.ts'
import { longWork } from '../../redis/data/work.ts'
import { execute } from '../../redis/execute.ts'
import { ScriptEngines } from '../../redis/lua/engines.ts'
import { RequestContext } from '../../redis/replication/context.ts'
import { StagedChange } from '../../redis/replication/long/staged.ts'
import { Overlay } from '../../redis/replication/rows/overlay.ts'
import { Spaces } from '../../redis/replication/rows/spaces.ts'
import type { StoredRows } from '../../redis/replication/rows/stored-runs.ts'
import type { Args } from '../../redis/types.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import type { KeptKeys } from '../../store/state/kinds/redis.ts'

/** Returns the reply in RESP2. */
export type SavedKeys = (command: Args, database: number) => Bytes

const unlimited = Number.POSITIVE_INFINITY
const limits = { appBytes: unlimited, valueBytes: unlimited, scriptSteps: 0, scriptMemoryBytes: 0 }
const ports = { random: Math.random, countSubscribers: () => 0 }

export function openSavedKeys(stored: StoredRows, { appId, generation }: KeptKeys): SavedKeys {
  const overlay = new Overlay(stored, '')
  const spaces = new Spaces(overlay, 0)
  spaces.setApps(new Map([[appId, generation]]))
  const rows = spaces.byApp.get(appId)
  assert(rows !== undefined, 'every app has a space')

  // The backup may have been taken between the slices of a large command.
  const staged = new StagedChange(overlay, rows.prefix)
  staged.load()
  let hasSlices = staged.isCommitted
  while (hasSlices) hasSlices = staged.applyNext()

  const engines = new ScriptEngines()
  return (command, database) => {
    const request = { appId, rows, nowMs: Date.now(), limits, work: longWork }
    const context = new RequestContext(request, overlay, ports)
    const outcome = execute(context, { command, database }, 2, engines)
    assert('reply' in outcome, 'a copy uses no blocking command')
    return outcome.reply
  }
}
