/** Keeps a function from being switched to a Node on which it cannot run. */

import { FndError } from '../../base/errors.ts'
import { fitsNode, missingNodeText, noNodeError } from '../../exec/host/host-node.ts'
import { asksForNode, nodeRangeOf } from '../../model/manifests/on-node.ts'
import { runtimeRemoval } from '../../model/services/runtime.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import { type Command, mapSteps } from '../../store/state/commands.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import type { FnState, Transition } from '../../store/state/transition.ts'
import { manifestOf } from '../objects/deployed-hosts.ts'
import { type Facts, forWrittenFns, isRollback, isWritten, type Rule } from './rule.ts'

function rangeOf(facts: Facts, state: FnState | undefined): string | undefined {
  return state && nodeRangeOf(state.wanted, manifestOf(facts, state.wanted))
}

/** A function that has the setting without effect, as under 0.8.0, may keep both. */
export const runsOnNode: Rule = forWrittenFns((change, facts) => {
  const { before, after } = change
  const manifest = manifestOf(facts, after.wanted)
  const lacks = manifest?.kind === 'module' ? manifest.node?.lacks : undefined
  if (lacks === undefined || !asksForNode(after.wanted) || isRollback(change)) return []
  if (before && asksForNode(before.wanted) && rangeOf(facts, before) === undefined) return []
  const message =
    `${after.fn.name} cannot run on Node, which lacks ${lacks}; ` +
    "use Node's APIs there, or pass --runtime embedded"
  throw new FndError('invalid-field', { field: 'annotations', message })
})

/**
 * Removes the setting from the functions for which no node has a fitting Node, with a warning.
 * Releases up to 0.8.0 accepted such a change, so it is refused only for a function that already
 * runs on Node. Rejects with `FndError`.
 */
export async function withAvailableRuntimes(
  command: Command,
  all: readonly Transition[],
  facts: Facts,
): Promise<[Command, Notice[]]> {
  const ids = new Set<string>()
  const notices: Notice[] = []
  let versions: (string | undefined)[] | undefined
  for (const change of all.flatMap(one => one.fns).filter(isWritten)) {
    const [before, range] = [rangeOf(facts, change.before), rangeOf(facts, change.after)]
    // Other settings of a function can still be changed while its Node is missing.
    const isAffected = range !== before || change.steps.some(({ type }) => type === 'fn.deploy')
    if (range === undefined || !isAffected || isRollback(change)) continue
    versions ??= await facts.nodeVersions()
    if (versions.some(version => fitsNode(version, range))) continue
    if (before !== undefined) throw noNodeError(range, versions)
    const { id, name } = change.after.fn
    ids.add(id)
    const message =
      `warning: ${name} runs on the embedded runtime, because ` +
      `${missingNodeText(range, versions)}; install it, and pass --runtime node again`
    notices.push(notice('runtime-kept', message))
  }
  if (ids.size === 0) return [command, []]
  const changed = mapSteps(command, step => {
    if (step.type === 'fn.create' && ids.has(step.fn.id))
      return { ...step, fn: patchedFn(step.fn, { annotations: runtimeRemoval }) }
    if ((step.type !== 'fn.update' && step.type !== 'fn.deploy') || !ids.has(step.id)) return step
    const annotations = { ...step.patch.annotations, ...runtimeRemoval }
    return { ...step, patch: { ...step.patch, annotations } }
  })
  return [changed, notices]
}
