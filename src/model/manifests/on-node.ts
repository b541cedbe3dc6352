/** Decides whether a function or a service runs on the host's Node. Pure. */
import type { Fn } from '../objects.ts'
import { runtimeSetting } from '../services/runtime.ts'
import type { BundleManifest, NodeSupport } from './manifest.ts'

/** The entry that runs a script in the format `default` once for each call. */
export const stdioAdapterPath = 'fnd-stdio.mjs'

/**
 * Older versions lack the module hooks that functions need. A service gets one only if its project
 * or its user asks for that.
 */
export const oldestNode = '>=20.10'

export const anyNode = '*'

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
 * The versions of Node on which the code runs; undefined if it runs on the embedded runtime.
 * Releases up to 0.8.0 ignored the setting, and their bundles go on ignoring it.
 */
export function nodeRangeOf(
  fn: Pick<Fn, 'annotations'>,
  manifest: BundleManifest | undefined,
): string | undefined {
  if (!asksForNode(fn)) return undefined
  if (manifest?.kind === 'service') return manifest.engines?.node ?? anyNode
  const support = nodeSupportIn(manifest)
  return support && [support.range ?? [], oldestNode].flat().join(rangeConjunction)
}

/**
 * Why the runtime `node` has no effect on this code; undefined if it has. An image from a registry
 * has no manifest.
 */
export function whyNotOnNode(manifest: BundleManifest | undefined): string | undefined {
  if (manifest === undefined || manifest.kind === 'image') return 'an image brings its own runtime'
  if (manifest.kind === 'static') return 'a static site runs no code'
  if (manifest.kind === 'service') return manifest.startsOnlyBun && 'its commands start bun'
  if (manifest.kind !== 'module') return 'it applies only to JavaScript'
  if (manifest.entry === stdioAdapterPath) return 'it does not apply to the format default'
  if (manifest.node === undefined)
    return 'the code was not deployed for Node; deploy it again once fnd is upgraded everywhere'
  return manifest.node.lacks && `Node lacks ${manifest.node.lacks}`
}
