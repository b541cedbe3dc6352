/** Code that has lost another platform's access rule must not become public. */

import { FndError, ignoreOperational } from '../../base/errors.ts'
import {
  type DroppedRule,
  describeDroppedRule,
  fixesOf,
  type WithDroppedRule,
} from '../../model/manifests/dropped-rule.ts'
import { requiresCredential } from '../../model/settings/settings.ts'
import type { FnChange, FnState, Transition } from '../../store/state/transition.ts'
import { type Facts, isRollback, type Rule } from './rule.ts'

export const keepsDroppedRulesClosed: Rule = ({ fns }, { bundles }) => {
  for (const change of fns) {
    for (const hash of publishedBundlesOf(change)) {
      const { droppedRule } = (bundles.get(hash)?.manifest ?? {}) as WithDroppedRule
      if (droppedRule && change.after) throw refusalOf(change.after, hash, droppedRule)
    }
  }
  return []
}

/** Gets the code that the rule must read, which only other nodes may have. */
export async function fetchPublishedBundles(
  all: readonly Transition[],
  { bundles }: Facts,
): Promise<void> {
  for (const change of all.flatMap(one => one.fns)) {
    for (const hash of publishedBundlesOf(change)) {
      if (bundles.get(hash) !== undefined) continue
      // A function may name a bundle that is uploaded later, and code that is lost serves nobody.
      const mayComeLater = !isRollback(change) && !bundlesOf(change.before).includes(hash)
      await bundles.ensure?.(hash).catch(error => {
        if (!mayComeLater && error?.code !== 'bundle-not-found') throw error
        ignoreOperational(error)
      })
    }
  }
}

/** The bundles that visitors can reach after the change, but could not before it. */
function publishedBundlesOf({ before, after }: FnChange): string[] {
  if (!isPublic(after)) return []
  // The replaced code serves until the rollout has finished, and for good if that fails.
  if (!isPublic(before)) return [...new Set([...bundlesOf(after), ...bundlesOf(before, false)])]
  return [...new Set(bundlesOf(after)).difference(new Set(bundlesOf(before)))]
}

function isPublic(state: FnState | undefined): boolean {
  return state !== undefined && !requiresCredential(state.app.annotations, state.fn.annotations)
}

function bundlesOf(state: FnState | undefined, hasCanaries = true): string[] {
  if (state === undefined) return []
  const versions = [state.fn, state.rollout?.previous, ...(hasCanaries ? state.canaries() : [])]
  return versions.flatMap(one => /^bundle:(.*)/.exec(one?.image ?? '')?.[1] ?? [])
}

function refusalOf({ app, fn, canaries }: FnState, hash: string, rule: DroppedRule): FndError {
  const isWanted = [fn, ...canaries()].some(({ image }) => image === `bundle:${hash}`)
  const fixes = [...fixesOf(rule), 'remove the rule if everyone may get in'].join('; or ')
  const way = isWanted
    ? `serve that code only with --private or a jwt_key, or first deploy other code: ${fixes}`
    : 'that code serves until the new version runs, so finish the deploy before you make it public'
  const message = `${app.name}/${fn.name} would be public: ${describeDroppedRule(rule)}; ${way}`
  return new FndError('invalid-field', { field: 'annotations', message })
}
