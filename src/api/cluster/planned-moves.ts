/** Lets a request that moves volumes wait for the commands that it would cut off. */

import { FndError } from '../../base/errors.ts'
import { holdConnection } from '../../http/server/request.ts'
import { announceWaitPreference, notice } from '../../model/notices.ts'
import { type CommandGate, moveWaitMsMax } from '../../processes/moves/command-gate.ts'
import { commandsText, type PlannedMove } from '../../processes/moves/decide.ts'
import { prefers } from '../access/notices.ts'
import type { AdminDeps } from '../admin.ts'

export interface PlannedMoveDeps extends Pick<AdminDeps, 'guard'> {
  readonly commandGate: Pick<CommandGate, 'waitForCommands'>
}

/** At its limit the request goes on with a warning, because scripts rely on a drain's success. */
export async function waitBeforeMove(
  { guard, commandGate }: PlannedMoveDeps,
  request: Request,
  move: PlannedMove,
  isForced: boolean,
): Promise<void> {
  holdConnection(request)
  const announces = !isForced && prefers(request, announceWaitPreference)
  const timeoutMs = isForced || announces ? 0 : moveWaitMsMax
  const running = await commandGate.waitForCommands(move, timeoutMs, request.signal)
  if (running.length === 0) return
  const names = commandsText(running)
  if (announces) {
    const message = `waiting up to ${moveWaitMsMax / 60_000} minutes for ${names}; --force does not wait`
    throw new FndError('waits-for-command', { message })
  }
  const message = `warning: this may have cut off ${names}`
  guard.adminRequestOf(request).addNotice(notice('command-cut-off', message))
}
