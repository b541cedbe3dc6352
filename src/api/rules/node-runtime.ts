/** Refuses a change that asks for Node, if the code or the nodes cannot honour that. */

import { FndError } from '../../base/errors.ts'
import { fitsNode, noNodeError } from '../../exec/host/host-node.ts'
import { asksForNode, nodeRangeOf, whyNotOnNode } from '../../model/manifests/on-node.ts'
import { restoringSetting } from '../../model/settings/settings.ts'
import type { FnState, Transition } from '../../store/state/transition.ts'
import { manifestOf } from '../objects/deployed-hosts.ts'
import { type Facts, isRollback, isWritten, type Rule, type WrittenFn } from './rule.ts'

/**
 * A function on which the setting has no effect can still be changed in other ways. A service may
 * have got the setting unasked, so it can also become an image or a site, or start Bun.
 */
export const runsOnNode: Rule = (transition, facts) =>
  judgedFnsOf(transition, facts).flatMap(({ before, after }) => {
    if (!asksForNode(after.wanted)) return []
    const isBundle = after.wanted.image.startsWith('bundle:')
    const manifest = isBundle ? manifestOf(facts, after.wanted) : undefined
    // The bundle may be uploaded later.
    if (isBundle && manifest === undefined) return []
    const reason = whyNotOnNode(manifest)
    const isNewModule = manifest?.kind === 'module' && before?.wanted.image !== after.wanted.image
    const isAsBefore = before !== undefined && asksForNode(before.wanted) && !isNewModule
    if (reason === undefined || isAsBefore) return []
    const lacks = manifest?.kind === 'module' && manifest.node?.lacks
    const message = lacks
      ? `${after.fn.name} cannot run on Node, which lacks ${lacks}; ` +
        "use Node's APIs there, or pass --runtime embedded"
      : `${after.fn.name} cannot have the runtime node, because ${reason}`
    throw new FndError('invalid-field', { field: 'annotations', message })
  })

/** Rejects with `FndError` if no node has the Node that a function or a service asks for. */
export async function checkNodeVersions(all: readonly Transition[], facts: Facts): Promise<void> {
  let versions: (string | undefined)[] | undefined
  for (const change of all.flatMap(one => judgedFnsOf(one, facts))) {
    const [before, range] = [rangeOf(facts, change.before), rangeOf(facts, change.after)]
    // Other settings can still be changed while its Node is missing.
    const isAffected = range !== before || change.steps.some(({ type }) => type === 'fn.deploy')
    if (range === undefined || !isAffected) continue
    versions ??= await facts.nodeVersions()
    if (versions.some(version => fitsNode(version, range))) continue
    throw noNodeError(range, versions, `${change.after.fn.name} cannot run on Node`)
  }
}

/** A rollback and the restore of a backup bring back what was there, also while Node is missing. */
function judgedFnsOf({ after, fns }: Transition, { undoesDeploy }: Facts): WrittenFn[] {
  if (after === undefined || undoesDeploy || restoringSetting in after.app.annotations) return []
  return fns.filter(isWritten).filter(change => !isRollback(change))
}

function rangeOf(facts: Facts, state: FnState | undefined): string | undefined {
  return state && nodeRangeOf(state.wanted, manifestOf(facts, state.wanted))
}
