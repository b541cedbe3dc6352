/** What `fnd status` says of rollouts and of instances that a node is still starting. */
import type { Warning } from '../model/health.ts'
import type { FnRoute } from '../store/state/state.ts'

function pathOf({ app, fn }: FnRoute): string {
  return `${app.name}/${fn.name}`
}

/** Expected, because one app's mistake must not stop a script that restarts the nodes. */
export function failedWarning(route: FnRoute): Warning {
  const path = pathOf(route)
  return {
    code: 'rollout-failed',
    message: `${path} still runs as before its last change, which does not start: ${route.rollout?.failure?.reason}`,
    hint: `read fnd logs ${path}; then correct or undo the change, or try again: fnd restart ${path}`,
    expected: true,
  }
}

export function warmingText(routes: readonly FnRoute[]): string {
  const more = routes.length > 3 ? ` and ${routes.length - 3} more` : ''
  return `the instances of ${routes.slice(0, 3).map(pathOf).join(', ')}${more} are still starting`
}

export function warmingWarning(routes: readonly FnRoute[]): Warning {
  return {
    code: 'node-warming',
    message: warmingText(routes),
    hint: 'wait before you restart the next node; this ends when they are ready or have failed',
  }
}
