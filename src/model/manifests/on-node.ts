/** Decides whether a function runs on the host's Node. Pure. */
import type { Fn } from '../objects.ts'
import { runtimeSetting } from '../services/runtime.ts'
import type { BundleManifest, NodeSupport } from './manifest.ts'

/** The entry that runs a script in the format `default` once for each call. */
export const stdioAdapterPath = 'fnd-stdio.mjs'

/** Older versions lack the module hooks that the runtime needs. */
const oldestNode = '>=20.10'

/** Joins ranges that a version must all fit, which the syntax of ranges cannot always express. */
export const rangeConjunction = ' and '

export function asksForNode({ annotations }: Pick<Fn, 'annotations'>): boolean {
  return annotations[runtimeSetting] === '"node"'
}

/** Undefined unless the bundle is a function that can run on Node. */
export function nodeSupportIn(manifest: BundleManifest | undefined): NodeSupport | undefined {
  const support = manifest?.kind === 'module' ? manifest.node : undefined
  return support?.lacks === undefined ? support : undefined
}

/**
 * The versions of Node on which a function runs; undefined if it runs on the embedded runtime.
 * Releases up to 0.8.0 ignored the setting, and their bundles go on ignoring it.
 */
export function nodeRangeOf(
  fn: Pick<Fn, 'annotations'>,
  manifest: BundleManifest | undefined,
): string | undefined {
  const support = asksForNode(fn) ? nodeSupportIn(manifest) : undefined
  return support && [support.range ?? [], oldestNode].flat().join(rangeConjunction)
}

/** Why `runtime` has no effect on a function with this code; undefined if it has. */
export function whyNotOnNode(manifest: BundleManifest): string | undefined {
  if (manifest.kind !== 'module') return 'it applies only to JavaScript'
  if (manifest.entry === stdioAdapterPath) return 'it does not apply to the format default'
  if (manifest.node === undefined)
    return 'the code was not deployed for Node; deploy it again once fnd is upgraded everywhere'
  return manifest.node.lacks && `Node lacks ${manifest.node.lacks}`
}
