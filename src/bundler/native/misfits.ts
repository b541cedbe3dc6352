/**
 * Finds native code that was built for another platform than the server's. Much of it does no harm:
 * it is optional, or has a fallback. So only code that is certain to be loaded is refused here. For
 * the rest the trial start decides, and its failure is explained.
 */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import type { BundleContent, BundleFile, Misfit } from '../bundle.ts'
import { startOf } from '../script.ts'
import { fileAt, startScriptOf } from '../start-script.ts'
import { packageNameOf } from '../trace/packages.ts'
import { isCode } from '../trace/source.ts'
import { describePlatforms, fits, headerBytes, type Platform, platformOfBinary } from './binary.ts'
import { certainlyLoaded } from './loads.ts'

export interface NativeOptions {
  /** The platforms of the server's nodes; asked only if the bundle has native code. */
  readonly platforms?: () => Promise<readonly Platform[]>
  /** False turns a refusal into a warning. */
  readonly check?: boolean
}

interface Binary {
  readonly file: string
  readonly platform: Platform | undefined
}

/** Throws `CliError`, or returns the content with its misfits and warnings of them. */
export async function withNativeCheck(
  content: BundleContent,
  options: NativeOptions,
): Promise<BundleContent> {
  const { manifest, files } = content
  const program = manifest.kind === 'program' ? manifest.entry : undefined
  const native = files.filter(({ path }) => path.endsWith('.node') || path === program)
  const binaries = native.map(one => ({ path: one.path, ...binaryOf(one) }))
  if (options.platforms === undefined || binaries.every(one => !one.platform)) return content
  const nodes = await options.platforms()
  const packages = new Packages(content)
  const groups = Map.groupBy(binaries, ({ path }) =>
    path === program ? path : packages.ownerOf(path),
  )
  const misfits: Misfit[] = []
  let loaded: ReadonlySet<string> | undefined
  for (const [key, group] of groups) {
    const unserved = nodes.filter(node => !group.some(one => fits(one.platform ?? node, node)))
    const [first] = group
    if (unserved.length === 0 || first === undefined) continue
    const isPackaged = packageNameOf(first.path) !== undefined
    const name = isPackaged ? (key ?? '') : posix.basename(first.path)
    const isProgram = first.path === program
    const built = describePlatforms(group.flatMap(one => one.platform ?? []))
    const subject = isProgram ? `${name} is a program` : `${name} has a native addon`
    const where = unserved.length < nodes.length ? 'some nodes run' : 'the server runs'
    const problem = `${subject} for ${built}, but ${where} on another platform: ${describePlatforms(unserved)}`
    const hint = hintFor(unserved[0] ?? { os: 'linux' }, isPackaged)
    loaded ??= certainlyLoaded(entriesOf(content))
    const isLoaded = isProgram || loaded.has(name) || group.some(one => loaded?.has(one.file))
    if (isLoaded && unserved.length === nodes.length && options.check !== false) {
      throw new CliError('failed', problem, { hint })
    }
    misfits.push({ name, problem, hint, isOptional: !isLoaded && packages.isOptional(name) })
  }
  const warnings = misfits
    .filter(one => !one.isOptional)
    .map(one => `warning: ${one.problem}, so code that needs it will fail; ${one.hint}`)
  return { ...content, misfits, notes: [...(content.notes ?? []), ...warnings] }
}

function binaryOf({ content }: BundleFile): Binary {
  if (!('file' in content)) return { file: '', platform: undefined }
  const start = Buffer.from(startOf(content.file, Math.min(content.bytes, headerBytes)), 'latin1')
  return { file: content.file, platform: platformOfBinary(start) }
}

function hintFor({ os, cpu = '<x64 or arm64>', libc = 'glibc' }: Platform, isPackaged: boolean) {
  const elsewhere = "in CI or a container of the server's platform, or deploy an image"
  if (!isPackaged) return `build it ${elsewhere}`
  return (
    `for prebuilt addons, pass --build or run npm ci --os=${os} --cpu=${cpu} --libc=${libc}; ` +
    `install those that compile or download at install time ${elsewhere}`
  )
}

/** The files with which the code starts, on this machine. */
function entriesOf({ manifest, files, inputDir }: BundleContent): string[] {
  if (manifest.kind === 'static') return []
  if (manifest.kind !== 'service') {
    return files.flatMap(({ path, origin }) => (path === manifest.entry && origin) || [])
  }
  const dir = inputDir ?? '.'
  const commands = Object.values(manifest.processes).join(' ')
  const script = /\b(?:p?npm|yarn|bun) (?:run )?start\b/.test(commands) && startScriptOf(dir)
  const run = commands.matchAll(/\b(?:node|bun|tsx)(?: +-\S+)* +([^\s;&|-][^\s;&|]*)/g)
  const named = [...run].flatMap(([, word = '']) => fileAt(join(dir, word)) ?? [])
  return [...named.filter(isCode), ...(script ? [script.file] : [])]
}

interface Dependencies {
  readonly needed: readonly string[]
  readonly optional: readonly string[]
}

/** The dependencies among the packages of a bundle, by name. The project itself is `''`. */
class Packages {
  readonly #content: BundleContent
  #all: Map<string, Dependencies> | undefined

  constructor(content: BundleContent) {
    this.#content = content
  }

  /** A package for one platform counts as part of the one that offers a choice of them. */
  ownerOf(path: string): string | undefined {
    const name = packageNameOf(path)
    if (name === undefined || !/\b(?:darwin|win32|windows|linux|linuxmusl|freebsd)\b/.test(name)) {
      return name
    }
    const [parent] =
      this.#read()
        .entries()
        .find(
          ([key, { optional }]) =>
            key !== '' && optional.includes(name) && optional.some(one => /linux/.test(one)),
        ) ?? []
    return parent ?? name
  }

  isOptional(name: string): boolean {
    const all = this.#read()
    if (!all.has(name)) return false
    const needed = new Set([''])
    for (const one of needed) for (const next of all.get(one)?.needed ?? []) needed.add(next)
    if (needed.has(name)) return false
    // A function has only what its code refers to; a service has its development packages too.
    const isService = this.#content.manifest.kind === 'service'
    return isService || all.values().some(({ optional }) => optional.includes(name))
  }

  #read(): Map<string, Dependencies> {
    if (this.#all !== undefined) return this.#all
    const all = new Map<string, Dependencies>()
    for (const { path, content } of this.#content.files) {
      const name = packageNameOf(path) ?? ''
      if (!`/${path}`.endsWith(`${name && `node_modules/${name}`}/package.json`)) continue
      const fields = fieldsOf('file' in content ? readFileSync(content.file) : content)
      const optional = Object.keys(Object(fields.optionalDependencies))
      const needed = Object.keys(Object(fields.dependencies)).filter(one => !optional.includes(one))
      const other = all.get(name)
      all.set(name, {
        needed: [...needed, ...(other?.needed ?? [])],
        optional: [...optional, ...(other?.optional ?? [])],
      })
    }
    this.#all = all
    return all
  }
}

function fieldsOf(bytes: Uint8Array): Record<string, unknown> {
  try {
    return Object(JSON.parse(new TextDecoder().decode(bytes)))
  } catch {
    // Packages ship invalid files as test data.
    return {}
  }
}
