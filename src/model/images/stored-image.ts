/** Images that are in the cluster's own files instead of a registry. */

import type { Annotations } from '../objects.ts'
import { filesSetting } from './mounted-files.ts'

/** The manifest of a bundle that holds an image's configuration and layers. */
export interface ImageManifest {
  readonly version: 1
  readonly kind: 'image'
  /** As Docker names it, such as `amd64`. */
  readonly architecture: string
}

export const layersSetting = 'fnd.io/layers'
/** The registry in the names that fnd gives to images. No resolver knows it (RFC 6761). */
export const ownImageDomain = 'fnd.invalid'
/** The Docker label that tells fnd's builds from other images. Its value is the image's name. */
export const builtAsLabel = 'fnd.built-as'
/** The name of the app that a build belongs to; `''` if every app may use it. */
export const builtForLabel = 'fnd.built-for'

interface CodeFields {
  readonly image?: string | undefined
  readonly annotations?: Annotations | undefined
}

/** The settings whose value is the hash of a bundle. */
export const bundleSettings: readonly string[] = [layersSetting, filesSetting]

/** The bundles that the settings of a function, a version or a patch name. */
export function bundlesInSettings({ annotations }: CodeFields): string[] {
  return bundleSettings.flatMap(
    key => /^"(sha256-[0-9a-f]{64})"$/.exec(annotations?.[key] ?? '')?.[1] ?? [],
  )
}

/** The bundles that a function or version needs: its code, or its image and mounted files. */
export function storedHashesOf(fields: CodeFields = {}): string[] {
  const code = /^bundle:(.*)/.exec(fields.image ?? '')?.[1]
  return code === undefined ? bundlesInSettings(fields) : [code]
}

/** Docker's name for a value of `process.arch`. */
export function architectureOf(cpu: string): string {
  return cpu === 'x64' ? 'amd64' : cpu
}

/**
 * `noDaemon` is the architecture of a node without a working Docker daemon. `anyArchitecture` is
 * that of an image whose variant the registry selects.
 */
export const noDaemon = 'none'
export const anyArchitecture = '*'

/** A node that has not reported its daemon is assumed to fit. */
export function fitsImage(daemon: string | undefined, image: string | undefined): boolean {
  if (daemon === undefined || image === undefined) return true
  return image === anyArchitecture ? daemon !== noDaemon : daemon === image
}

/** The annotation with the hash of the sources from which a deploy has built the image. */
export const sourceHashKey = 'fnd-deploy/build'
