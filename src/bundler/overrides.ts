/** Applies the flags that correct what fnd inferred from a function's code. */
import { existsSync, realpathSync } from 'node:fs'
import { CliError } from '../base/cli-error.ts'
import { FndError } from '../base/errors.ts'
import { type Manifest, parseManifest } from '../model/manifests/manifest.ts'
import { bundledPreload } from '../runtime/fixes/names.ts'
import type { BundleContent } from './bundle.ts'
import { isWithin } from './platform.ts'

export interface Overrides {
  /** Files and directories, as typed. */
  readonly exclude?: readonly string[]
  /** Fields of the manifest; `null` and `false` remove one. */
  readonly override?: Readonly<Record<string, unknown>>
}

const inferred: readonly string[] = [
  ...(['takes', 'routes', 'listens', 'main', 'form', 'platform', 'deno', 'clustered'] as const),
  ...(['nativeEnv', 'tsconfig', 'preloads', 'args', 'env', 'start'] as const),
  ...(['connectingIp', 'encodesBody', 'noThreads'] as const),
] satisfies (keyof Manifest)[]

export function withOverrides(content: BundleContent, options: Overrides): BundleContent {
  const { exclude = [], override = {} } = options
  if (exclude.length + Object.keys(override).length === 0) return content
  if (content.manifest.kind === 'static') {
    throw new CliError('usage', '--exclude and --override do not apply to a static site', {
      hint: 'name files in .fndignore',
    })
  }
  if (content.manifest.kind === 'service') {
    throw new CliError('usage', '--exclude and --override do not apply to a web service', {
      hint: 'name files in .fndignore, and change how it starts with --start',
    })
  }
  const dirs = exclude.map(path => {
    if (existsSync(path)) return realpathSync(path)
    throw new CliError('usage', `--exclude ${path}: no such file or directory`)
  })
  const files = content.files.filter(({ origin, content }) => {
    const file = origin ?? ('file' in content ? realpathSync(content.file) : '')
    return !dirs.some(dir => isWithin(file, dir))
  })
  const manifest = overridden(content.manifest, override)
  if (files.some(file => file.path === manifest.entry)) return { ...content, files, manifest }
  throw new CliError('usage', `--exclude would remove the entry file ${manifest.entry}`)
}

function overridden(manifest: Manifest, override: Readonly<Record<string, unknown>>): Manifest {
  const fields: Record<string, unknown> = { ...manifest }
  for (const [name, value] of Object.entries(override)) {
    if (!inferred.includes(name)) {
      throw new CliError('usage', `--override ${name}: no such field`, {
        hint: `the fields are: ${inferred.join(', ')}`,
      })
    }
    fields[name] = value === null || value === false ? undefined : value
    if (fields[name] !== undefined && !isAccepted(fields, name)) {
      throw new CliError('usage', `--override ${name}: invalid value ${JSON.stringify(value)}`, {
        hint: 'see the fields of fnd.json in docs/reference/file-formats.md',
      })
    }
  }
  // The flag replaces the project's preloads. `--no-patch` removes fnd's.
  if (manifest.preloads?.includes(bundledPreload)) {
    fields.preloads = [...new Set([bundledPreload, ...((fields.preloads ?? []) as string[])])]
  }
  return JSON.parse(JSON.stringify(fields))
}

/** The parser drops some invalid values, and throws for others. */
function isAccepted(fields: object, name: string): boolean {
  try {
    return name in parseManifest(JSON.stringify(fields))
  } catch (error) {
    if (error instanceof FndError) return false
    throw error
  }
}
