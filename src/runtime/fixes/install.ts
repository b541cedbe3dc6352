import { honourDispatchers } from './dispatcher/install.ts'
import { completeFetchResults } from './fetch-results.ts'
import { isFirst } from './once.ts'
import { refuseOtherSchemes } from './schemes.ts'

/**
 * Removes differences between Bun and Node, in every function and service on the embedded runtime.
 * This runs in each cold start, so a fix must not load a module until it is used.
 */
export function installFixes(): void {
  if (!isFirst('fixes')) return
  refuseOtherSchemes()
  honourDispatchers()
  completeFetchResults()
}
