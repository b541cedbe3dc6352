/**
 * Finds the versions that a slow deploy has replaced although they arrived after it began. fnd
 * cannot know whose code is newer, so it warns instead of refusing.
 */

import { shellWord } from '../../base/shell-word.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import type { Command } from '../../store/state/commands.ts'
import type { Reads } from '../../store/state/state.ts'

/** Call it for each applied step. `ageMs` is how long the deploy took up to the command. */
export function overlapWarnings(state: Reads, command: Command, ageMs: number): Notice[] {
  if (command.type !== 'fn.deploy' || (command.percent ?? 100) < 100) return []
  const fn = state.fn(command.id)
  if (fn === undefined) return []
  const versions = state.versions(fn)
  const own = versions.find(({ createdMs }) => createdMs === command.atMs)
  if (own === undefined) return []
  const replaced = versions.find(({ number, previous, createdMs }) => {
    const wasCurrent = number === 1 || previous !== 0
    return wasCurrent && number < own.number && createdMs > command.atMs - ageMs
  })
  if (replaced === undefined) return []
  const path = `${state.app(fn.appId)?.name}/${fn.name}`
  const author = state.authorOf(fn.id, replaced.number)?.author ?? 'someone'
  const other = `v${replaced.number}`
  const message =
    `warning: v${own.number} of ${path} replaces ${other}, which ${author} deployed after this ` +
    `deploy began; if ${other} is the newer code, run: fnd rollback ${shellWord(path)} ${other}`
  return [notice('deploy-overlap', message)]
}
