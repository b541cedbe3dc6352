/** Reads the `package.json` of a project or a package. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { decodeText } from './source.ts'

export function dependenciesOf(dir: string): readonly string[] {
  const manifest = manifestOf(dir)
  return [
    ...Object.keys({
      ...(manifest.dependencies as object | undefined),
      ...(manifest.optionalDependencies as object | undefined),
    }),
  ]
}

/** Fields of a `package.json`; none where there is no readable one. */
export function manifestOf(dir: string): Readonly<Record<string, unknown>> {
  const path = join(dir, 'package.json')
  if (!existsSync(path)) return {}
  try {
    return JSON.parse(decodeText(path, readFileSync(path))) as Record<string, unknown>
  } catch (cause) {
    if (!(cause instanceof SyntaxError)) throw cause
    throw new CliError('usage', `${path} is not valid JSON: ${cause.message}`, {
      hint: 'fix the syntax; package.json allows no comments or trailing commas',
      cause,
    })
  }
}

/** Strips a byte order mark, which Bun rejects in JSON. */
export function withoutBom(path: string): Uint8Array | undefined {
  const bytes = readFileSync(path)
  if (bytes[0] !== 0xef && bytes[0] !== 0xfe && bytes[0] !== 0xff) return undefined
  return new TextEncoder().encode(decodeText(path, bytes))
}
