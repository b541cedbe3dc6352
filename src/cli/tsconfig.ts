/**
 * `tsconfig.json` as the runtime reads it. Bun follows `extends` to other files but not into
 * packages, so what counts when code runs is put into one file, and that is deployed.
 */

import { dirname, relative } from 'node:path'
import { createPathsMatcher, getTsconfig, type TsConfigResult } from 'get-tsconfig'
import { CliError } from './failure.ts'
import { readSource } from './source.ts'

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

/** Whether compiled code is what it is because of its options, and not like any other. */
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
  /** Where `paths` send an import; absolute, without endings. */
  readonly candidates: (specifier: string) => readonly string[]
}

/** The one that counts in a directory: its own, or the nearest above. */
export function tsconfigFor(dir: string, cache: Map<string, unknown>): Tsconfig | undefined {
  let found: TsConfigResult | null
  try {
    found = getTsconfig(dir, 'tsconfig.json', cache) ?? getTsconfig(dir, 'jsconfig.json', cache)
  } catch (cause) {
    throw new CliError('failed', `tsconfig.json: ${(cause as Error).message}`, {
      hint: 'is the package that it extends installed? try: npm install',
      cause,
    })
  }
  if (found === null) return undefined
  const matcher = createPathsMatcher(found)
  const options = optionsOf(found, matcher)
  return {
    path: found.path,
    options,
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
  const near = (absolute: string) => `./${relative(dir, absolute)}`
  // An inherited path begins where the file stands that has it. The pattern itself, with its star,
  // is matched like any import, and so comes out in full.
  const paths = Object.keys(all.paths ?? {}).map(pattern => [
    pattern,
    (matcher?.(pattern) ?? []).map(near),
  ])
  if (paths.length > 0) options.paths = Object.fromEntries(paths)
  if (all.baseUrl !== undefined) options.baseUrl = all.baseUrl
  return options
}
