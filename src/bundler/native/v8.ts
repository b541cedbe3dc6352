/** Detects the addons that the embedded runtime cannot load: those for V8 instead of Node-API. */
import { readFileSync } from 'node:fs'
import { relative } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { packageDirOf, packageNameOf } from '../trace/packages.ts'
import type { Traced } from '../trace/trace.ts'

/** Throws if the code cannot start without such an addon. Returns notes about the others. */
export function checkAddons({ files, own }: Traced): readonly string[] {
  const addons = [...files.keys()].filter(path => path.endsWith('.node'))
  const byPackage = Map.groupBy(addons, path => packageDirOf(path) ?? path)
  const incompatible = [...byPackage].filter(([, paths]) =>
    needsV8(paths.map(one => readFileSync(one))),
  )
  return incompatible.map(([dir]) => {
    const name = packageNameOf(`${dir}/`) ?? relative(process.cwd(), dir)
    const problem = `${name} has a native addon for V8; the embedded runtime loads only those for Node-API`
    const file = own.keys().find(path => alwaysImports(own.get(path) ?? '', name))
    if (file === undefined) return `${problem}, so code that uses it will fail`
    const hint =
      name === 'better-sqlite3'
        ? 'pass --runtime node, install better-sqlite3@13 or later, or use node:sqlite'
        : 'pass --runtime node, or upgrade to a version that uses Node-API'
    throw new CliError('failed', `${relative(process.cwd(), file)}: ${problem}`, { hint })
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
