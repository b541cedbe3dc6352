/** Lets a request that moves volumes wait for the commands that it would cut off. */

import { FndError } from '../../base/errors.ts'
import { holdConnection } from '../../http/server/request.ts'
import { notice, waitedHeader } from '../../model/notices.ts'
import { type CommandGate, moveWaitMsMax } from '../../processes/moves/command-gate.ts'
import { commandsText, type PlannedMove } from '../../processes/moves/decide.ts'
import type { AdminDeps } from '../admin.ts'

export interface PlannedMoveDeps extends Pick<AdminDeps, 'guard'> {
  readonly commandGate: Pick<CommandGate, 'waitForCommands'>
}

/** Well below the timeouts of proxies. */
const responseMsMax = 10_000

/** At its limit the request goes on with a warning, because scripts rely on a drain's success. */
export async function waitBeforeMove(
  { guard, commandGate }: PlannedMoveDeps,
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
  const running = await commandGate.waitForCommands(move, timeoutMs, request.signal)
  if (running.length === 0) return
  const names = commandsText(running)
  if (timeoutMs < leftMs) {
    const message = `waiting up to ${moveWaitMsMax / 60_000} minutes for ${names}; --force does not wait`
    throw new FndError('waits-for-command', { message })
  }
  const message = `warning: this may have cut off ${names}`
  guard.adminRequestOf(request).addNotice(notice('command-cut-off', message))
}
