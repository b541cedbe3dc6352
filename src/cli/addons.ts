/** Native addons that cannot be loaded: those written for V8 itself instead of Node-API. */
import { readFileSync } from 'node:fs'
import { relative } from 'node:path'
import { CliError } from './failure.ts'
import { packageDirOf } from './packages.ts'
import type { Traced } from './trace.ts'

/** Throws for one that the code cannot start without. Returns notes on the others. */
export function checkAddons({ files, own }: Traced): readonly string[] {
  const addons = [...files.keys()].filter(path => path.endsWith('.node'))
  const byPackage = Map.groupBy(addons, path => packageDirOf(path) ?? path)
  const unfit = [...byPackage].filter(([, paths]) => needsV8(paths.map(one => readFileSync(one))))
  return unfit.map(([dir]) => {
    const name = dir.split('/node_modules/').slice(1).at(-1) ?? relative(process.cwd(), dir)
    const fault = `${name} has a native addon for V8; fnd loads only those for Node-API`
    const file = own.keys().find(path => alwaysImports(own.get(path) ?? '', name))
    if (file === undefined) return `${fault}, so code that uses it will fail`
    const hint =
      name === 'better-sqlite3'
        ? 'install better-sqlite3@13 or later, or use node:sqlite'
        : 'a later version may have one; or run the directory on Node with --exec, or as an image'
    throw new CliError('failed', `${relative(process.cwd(), file)}: ${fault}`, { hint })
  })
}

function needsV8(addons: readonly Buffer[]): boolean {
  const v8Symbol = '_ZN2v8'
  return addons.some(one => one.includes(v8Symbol)) && !addons.some(one => one.includes('napi_'))
}

/** Compiled code is indented wherever it depends on a condition. */
function alwaysImports(code: string, name: string): boolean {
  const imports = /^(?:import [^";]*|(?:const|let|var) [^;?|&]*?\brequire\()"([^"]+)"/gm
  return code.matchAll(imports).some(([, specifier]) => specifier === name)
}
