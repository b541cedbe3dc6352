/** Lets a request that moves volumes wait for running commands, and for replica groups. */

import { FndError } from '../../base/errors.ts'
import { systemClock } from '../../base/time/clock.ts'
import { pollUntil } from '../../base/time/wait.ts'
import { holdConnection } from '../../http/server/request.ts'
import { notice, waitedHeader } from '../../model/warnings/notices.ts'
import { type CommandGate, moveWaitMsMax } from '../../processes/moves/command-gate.ts'
import { commandsText, type PlannedMove } from '../../processes/moves/decide.ts'
import type { ReplicaGroups } from '../../rollout/groups/replica-groups.ts'
import type { AdminDeps } from '../admin.ts'

export interface PlannedMoveDeps extends Pick<AdminDeps, 'guard'> {
  readonly commandGate: Pick<CommandGate, 'waitForCommands'>
  readonly groups: Pick<ReplicaGroups, 'awaitedByDrainOf'>
}

/** Well below the timeouts of proxies. */
const responseMsMax = 10_000
const pollMs = 500

/** Rejects with `FndError` if the wait ends in vain, unless the move is forced. */
export async function waitBeforeMove(
  { guard, commandGate, groups }: PlannedMoveDeps,
  request: Request,
  move: PlannedMove,
  isForced: boolean,
): Promise<void> {
  holdConnection(request)
  const waited = request.headers.get(waitedHeader)
  const waitedMs = Math.max(0, Number(waited) || 0)
  const leftMs = isForced ? 0 : moveWaitMsMax - waitedMs
  // A client that repeats its request gets the first response at once, and can name the commands.
  const timeoutMs = waited === null ? leftMs : Math.min(leftMs, waitedMs > 0 ? responseMsMax : 0)
  if (move.app === undefined && !isForced) {
    const members = (await waitForMembers(groups, move.node, timeoutMs, request.signal)).join(
      ' and ',
    )
    if (members !== '' && timeoutMs < leftMs) {
      const message = `waiting up to ${moveWaitMsMax / 60_000} minutes for ${members} to be up, because this node has another member of the replica group; --force does not wait`
      throw new FndError('waits-for-command', { message })
    }
    if (members !== '') {
      const detail = `its replica group still lacks ${members}; repair that first, or pass --force`
      throw new FndError('volume-refused', { detail })
    }
  }
  const running = await commandGate.waitForCommands(move, timeoutMs, request.signal)
  if (running.length === 0) return
  const names = commandsText(running)
  if (timeoutMs < leftMs) {
    const message = `waiting up to ${moveWaitMsMax / 60_000} minutes for ${names}; --force does not wait`
    throw new FndError('waits-for-command', { message })
  }
  if (!isForced) {
    const message = `nothing was changed, because ${moveWaitMsMax / 60_000} minutes were not enough for ${names}; try again later, stop it with fnd abort or fnd calls cancel, or pass --force to cut it off`
    throw new FndError('volume-refused', { message })
  }
  const message = `warning: this may have cut off ${names}`
  guard.adminRequestOf(request).addNotice(notice('command-cut-off', message))
}

/** Returns the members that are still missing after `timeoutMs`. */
async function waitForMembers(
  groups: PlannedMoveDeps['groups'],
  node: number,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<string[]> {
  let awaited: string[] = []
  const isOver = async () => {
    awaited = await groups.awaitedByDrainOf(node)
    if (signal.aborted) throw new FndError('client-gone')
    return awaited.length === 0
  }
  await pollUntil(systemClock, isOver, { pollMs, timeoutMs })
  return awaited
}
