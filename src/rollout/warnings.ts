/** What `fnd status` says of rollouts and of instances that a node is still starting. */

import { shellWord } from '../base/shell-word.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { FnRoute } from '../store/state/state.ts'

function pathOf({ app, fn }: FnRoute): string {
  return `${app.name}/${fn.name}`
}

/** Expected, because one app's mistake must not stop a script that restarts the nodes. */
export function failedWarning(route: FnRoute): Warning {
  const path = pathOf(route)
  return {
    subject: path,
    code: 'rollout-failed',
    message: `${path} keeps its earlier code and config, because its last change or restart failed: ${route.rollout?.failure?.reason}`,
    hint: route.rollout?.failure?.isSkipped
      ? 'read the logs of that member, and repair it or the change; then deploy the whole group again'
      : `read fnd logs ${shellWord(path)}; then correct or undo the change, or try again: fnd restart ${shellWord(path)}`,
    expected: true,
  }
}

function listOf(routes: readonly FnRoute[]): string {
  const more = routes.length > 3 ? ` and ${routes.length - 3} more` : ''
  return routes.slice(0, 3).map(pathOf).join(', ') + more
}

/** Expected, for the same reason as a failed rollout. */
export function noRoomWarnings(routes: readonly FnRoute[]): Warning[] {
  if (routes.length === 0) return []
  const message = `there is no memory for all instances that ${listOf(routes)} should keep running`
  const hint = 'lower --memory, --min-instances or --instances, or set memory quotas for the apps'
  return [{ code: 'instances-missing', message, hint, expected: true }]
}

export function warmingText(routes: readonly FnRoute[]): string {
  return `the instances of ${listOf(routes)} are still starting`
}

export function warmingWarning(routes: readonly FnRoute[]): Warning {
  return {
    code: 'node-warming',
    message: warmingText(routes),
    hint: 'wait before you restart the next node; this ends when they are ready or have failed',
  }
}
