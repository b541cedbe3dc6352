/** Finds the addons that a program cannot do without, by following its unconditional imports. */
import { readFileSync, realpathSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, isAbsolute } from 'node:path'
import { packageDirOf, packageNameOf } from '../trace/packages.ts'
import { isCode, readSource } from '../trace/source.ts'

/** Code is indented wherever it depends on a condition. */
const topLevelImport = new RegExp(
  String.raw`^(?:import\s*|(?:import|export)\b[^'";()]*\bfrom\s*|` +
    String.raw`(?:(?:const |let |var |module\.exports\b|exports\.)[^;?|&(>\n]*)?\b(require)\()` +
    String.raw`['"]([^'"\n]+)['"]`,
  'gm',
)
/** A file with one of these may choose another way, or go on without its addon. */
const mayAvoid = /\bcatch\b|\bplatform\b|\bprocess\.env\b/
const usesLoader = /\brequire\(['"](?:bindings|node-gyp-build|(?:@mapbox\/)?node-pre-gyp)['"]/
const addonPath = /\brequire\(['"]([^'"\n]+\.node)['"]/g

/** Returns the paths of addon files, and the names of packages that search for their own. */
export function certainlyLoaded(entries: readonly string[]): ReadonlySet<string> {
  const loaded = new Set<string>()
  const files = new Set(entries.map(entry => realpathSync(entry)))
  for (const file of files) {
    if (file.endsWith('.node')) loaded.add(file)
    const code = isCode(file) ? codeOf(file) : ''
    const follow = (specifier: string, isRequire: boolean) => {
      const found = resolved(specifier, file, isRequire)
      if (found !== undefined && isAbsolute(found)) files.add(found)
    }
    // A package may leave the body of its `try` unindented.
    if (/^try\b.*\n\S/m.test(code)) continue
    for (const [, by, name = ''] of code.matchAll(topLevelImport)) follow(name, by !== undefined)
    if (mayAvoid.test(code)) continue
    const name = packageNameOf(file)
    if (name !== undefined && usesLoader.test(code)) loaded.add(name)
    for (const [, path = ''] of code.matchAll(addonPath)) follow(path, true)
  }
  return loaded
}

function codeOf(file: string): string {
  const text = readFileSync(file, 'utf8')
  try {
    return packageDirOf(file) === undefined ? readSource(file, text).code : text
  } catch {
    // The trial start reports code that does not compile.
    return ''
  }
}

function resolved(specifier: string, from: string, isRequire: boolean): string | undefined {
  try {
    return isRequire
      ? createRequire(from).resolve(specifier)
      : Bun.resolveSync(specifier, dirname(from))
  } catch {
    return undefined
  }
}
