/** Finds what a bundle uses that the runtime of an older fnd would ignore or fail on. */

import { readdir, readFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import type { BundleManifest, Manifest } from '../../model/manifests/manifest.ts'
import { isWholeApp } from '../../model/manifests/manifest.ts'
import { functionsOnNodeSince } from '../../model/manifests/on-node.ts'
import type { Feature } from '../state/features.ts'

/** Code that serves HTTP by itself, or has routes of its own. */
export const webServer: Feature = { name: 'web servers and apps with their own routes', since: 5 }
export const webServices: Feature = { name: 'web services', since: 6 }
export const staticSites: Feature = { name: 'static sites', since: 7 }
export const storedImages: Feature = { name: 'images without a registry', since: 8 }
const mountedFiles: Feature = { name: 'mounted files', since: 10 }
export const outerLinks: Feature = { name: 'links that leave a mounted folder', since: 12 }
const handlerForms: Feature = { name: 'handlers in the form of another platform', since: 5 }
const startScripts: Feature = { name: 'start scripts', since: 5 }
const links: Feature = { name: 'symbolic links in deployed code', since: 5 }

/**
 * A new field does not compile until it is listed here. `undefined`: every release runs such a
 * bundle correctly, unless `codeFeatures` finds otherwise.
 */
const manifestFeatures: Readonly<Record<keyof Manifest, Feature | undefined>> = {
  version: undefined,
  kind: undefined,
  entry: undefined,
  concurrency: undefined,
  form: undefined,
  traced: undefined,
  // An older node ignores these three, and runs the code as it always did.
  writable: undefined,
  connectingIp: undefined,
  encodesBody: undefined,
  // Set for any code that imports `node:http`, clients too.
  listens: undefined,
  // Set for any CommonJS module.
  main: undefined,
  cwd: { name: 'code that uses files above its project', since: 5 },
  deno: { name: 'the Deno API', since: 5 },
  nativeEnv: { name: 'addons, threads and child processes that read config', since: 5 },
  tsconfig: { name: 'compiler options of tsconfig.json', since: 5 },
  clustered: webServer,
  routes: webServer,
  takes: handlerForms,
  platform: handlerForms,
  preloads: startScripts,
  args: startScripts,
  env: startScripts,
  start: startScripts,
  node: { name: 'functions that can run on Node', since: functionsOnNodeSince },
}

/** The runtime recognises these when it loads the code, so the manifest does not name them. */
const codePatterns: readonly (readonly [RegExp, Feature])[] = [
  [/\.listen\(|\bBun\.serve\(/, webServer],
  [/\bWebSocket(?:Pair|Server)\b|\bupgradeWebSocket\b/, { name: 'WebSockets', since: 5 }],
  [
    /(?<!function |[\w.])(?:scheduled\(\s*_?(?:controller|event)|queue\(\s*batch)\b.*\{/,
    { name: "a Worker's scheduled and queue handlers", since: 6 },
  ],
]
/** `(req, res)`, and a Worker's `fetch(request, env)`. */
const foreignParameters = /\(\s*_?req\w*(?::[^,()]+)?,\s*(?:res|response|env)\b/

export interface BundleCode {
  readonly manifest: BundleManifest
  /** The project's own scripts by path, without `node_modules`. */
  readonly scripts: ReadonlyMap<string, string>
  readonly hasLinks: boolean
}

export function bundleFeatures({ manifest, scripts, hasLinks }: BundleCode): Feature[] {
  if (manifest.kind === 'service') return [webServices]
  if (manifest.kind === 'static') return [staticSites]
  if (manifest.kind === 'image') return [storedImages]
  if (manifest.kind === 'files') return [manifest.hasOuterLinks ? outerLinks : mountedFiles]
  const fields = Object.keys(manifest) as (keyof Manifest)[]
  return [
    ...(hasLinks ? [links] : []),
    ...codeFeatures(manifest, scripts),
    ...fields.flatMap(field => manifestFeatures[field] ?? []),
  ]
}

function codeFeatures(manifest: Manifest, scripts: BundleCode['scripts']): Feature[] {
  // Untraced bundles are programs, or were compiled for the first release.
  if (manifest.traced !== true) return []
  const entry = scripts.get(manifest.entry) ?? ''
  if (manifest.form === 'fdk') {
    const checksIfMain = /\b(?:import\.meta|require)\.main\b/.test(entry)
    return checksIfMain ? [{ name: 'code that runs only as the main module', since: 5 }] : []
  }
  const texts = [...scripts.values()]
  const found = codePatterns.filter(([pattern]) => texts.some(text => pattern.test(text)))
  if (found.length > 0) return found.map(([, feature]) => feature)
  const hasDefaultExport = manifest.main !== true || /\bmodule\.exports\s*=\s*[^\s{]/.test(entry)
  return hasDefaultExport && !foreignParameters.test(entry) ? [] : [handlerForms]
}

export function isOwnScript(path: string): boolean {
  return /\.[cm]?[jt]sx?$/.test(path) && !path.split('/').includes('node_modules')
}

/** Reads an unpacked bundle. */
export async function readBundleCode(dir: string, manifest: BundleManifest): Promise<BundleCode> {
  const scripts = new Map<string, string>()
  let hasLinks = false
  const visit = async (folder: string): Promise<void> => {
    for (const entry of await readdir(folder, { withFileTypes: true })) {
      const path = join(folder, entry.name)
      const name = relative(dir, path)
      if (entry.isSymbolicLink()) hasLinks = true
      else if (entry.isDirectory()) await visit(path)
      else if (isOwnScript(name)) scripts.set(name, await readFile(path, 'utf8'))
    }
  }
  if (!isWholeApp(manifest)) await visit(dir)
  return { manifest, scripts, hasLinks }
}
