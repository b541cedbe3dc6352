/**
 * Reads `tsconfig.json` for the runtime. Bun follows `extends` to other files but not into
 * packages, so the options that matter at run time are merged into one file, which is deployed.
 */

import { dirname, resolve } from 'node:path'
import { createPathsMatcher, getTsconfig, type TsConfigResult } from 'get-tsconfig'
import { CliError } from '../base/cli-error.ts'
import { relativePath } from './platform.ts'
import { readSource } from './trace/source.ts'

/** The options that change what code does. */
const runtimeOptions = [
  'jsx',
  'jsxFactory',
  'jsxFragmentFactory',
  'jsxImportSource',
  'experimentalDecorators',
  'emitDecoratorMetadata',
  'useDefineForClassFields',
  'verbatimModuleSyntax',
] as const

/** Whether the options affect the compiled code of this file. */
export function isCompiledBy(
  options: Readonly<Record<string, unknown>>,
  { path, text, code }: Readonly<Record<'path' | 'text' | 'code', string>>,
): boolean {
  if (/\b__legacy(?:Decorate|Metadata)/.test(code)) return true
  const mayAssignFields = options.useDefineForClassFields === false && /\bclass\b/.test(code)
  if (mayAssignFields && readSource(path, text).code !== code) return true
  const { jsx, jsxFactory, jsxFragmentFactory, jsxImportSource } = options
  const isOwnJsx = jsx === 'react' || Boolean(jsxFactory ?? jsxFragmentFactory ?? jsxImportSource)
  return isOwnJsx && /\.[jt]sx$/i.test(path)
}

export interface Tsconfig {
  readonly path: string
  readonly text: string
  readonly options: Readonly<Record<string, unknown>>
  /** The option `module`, which the embedded runtime ignores. */
  readonly module: string | undefined
  /** Maps an import through `paths`, to absolute paths without extensions. */
  readonly candidates: (specifier: string) => readonly string[]
}

/** Finds the configuration that applies in a directory: its own, or the nearest above. */
export function tsconfigFor(dir: string, cache: Map<string, unknown>): Tsconfig | undefined {
  let found: TsConfigResult | null
  try {
    found = getTsconfig(dir, 'tsconfig.json', cache) ?? getTsconfig(dir, 'jsconfig.json', cache)
  } catch (cause) {
    throw new CliError(
      'failed',
      `cannot read the tsconfig.json for ${dir}: ${(cause as Error).message}`,
      {
        hint: 'check its "extends"; if that names a package, install it with: npm install',
        cause,
      },
    )
  }
  if (found === null) return undefined
  const matcher = createPathsMatcher(found)
  const options = optionsOf(found, matcher)
  return {
    path: resolve(found.path),
    options,
    module: found.config.compilerOptions?.module,
    text: `${JSON.stringify({ compilerOptions: options })}\n`,
    candidates: specifier => matcher?.(specifier) ?? [],
  }
}

function optionsOf(
  { path, config }: TsConfigResult,
  matcher: ReturnType<typeof createPathsMatcher>,
): Record<string, unknown> {
  const all = config.compilerOptions ?? {}
  const options: Record<string, unknown> = {}
  for (const name of runtimeOptions) if (all[name] !== undefined) options[name] = all[name]
  // TypeScript's default for targets without class fields.
  if (/^es(?:\d|201\d|202[01])$/i.test(all.target ?? '')) options.useDefineForClassFields ??= false
  const dir = dirname(path)
  const fromDir = (absolute: string) => `./${relativePath(dir, absolute)}`
  // An inherited path is relative to the file that declares it. Matching the pattern itself, star
  // included, like an import yields the full path.
  const paths = Object.keys(all.paths ?? {}).map(pattern => [
    pattern,
    (matcher?.(pattern) ?? []).map(fromDir),
  ])
  if (paths.length > 0) options.paths = Object.fromEntries(paths)
  if (all.baseUrl !== undefined) options.baseUrl = all.baseUrl
  return options
}
