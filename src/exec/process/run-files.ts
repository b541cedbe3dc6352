/** Writes the files that every instance reads under its own uid, whatever the umask is. */
import { chmodSync, constants, copyFileSync, mkdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fixesPreloadName, preloadName, runtimeName } from '../../runtime/fixes/names.ts'
import { fixesPreloadSource, preloadSource } from '../../runtime/fixes/source.ts'
import { runtimeSource } from '../../runtime/source.ts'
import { initFile } from './init.ts'
import { phpSettings } from './languages/php.ts'
import { rubySource } from './languages/unbuffered.ts'
import type { SandboxOptions } from './namespaces/root.ts'
import { runtimeScript } from './specs/environment.ts'

export async function writeRunFiles(runDir: string): Promise<SandboxOptions> {
  makeDir(runDir, 0o711)
  const binDir = makeDir(join(runDir, 'bin'), 0o755)
  // Every instance sees this directory already, which saves a mount.
  writeFile(join(binDir, 'php-env.ini'), phpSettings, 0o644)
  writeFile(join(binDir, initFile.name), initFile.bytes, 0o500)
  writeFile(join(binDir, preloadName), preloadSource, 0o644)
  writeFile(join(binDir, fixesPreloadName), fixesPreloadSource, 0o644)
  return {
    mountPoint: makeDir(join(runDir, 'root'), 0o755),
    fndPath: executableForAll(runDir),
    runtimePath: writeFile(join(runDir, runtimeName), await runtimeSource(), 0o644),
    rubyPath: writeFile(join(runDir, 'sync.rb'), rubySource, 0o644),
    binDir,
  }
}

/** Writes the commands `node` and `bun`. `seen` has the paths as instances see them. */
export function writeRuntimeCommands(
  binDir: string,
  seen: { readonly fndPath: string; readonly binDir: string },
): void {
  const script = runtimeScript(seen.fndPath, join(seen.binDir, fixesPreloadName))
  for (const name of ['node', 'bun']) writeFile(join(binDir, name), script, 0o755)
}

/** Writes the programs that run a function on the host's Node, which most hosts never need. */
export function writeNodeFiles(runDir: string, sources: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(sources))
    writeFile(join(runDir, 'bin', name), text, 0o644)
}

/** Other uids cannot run an executable that was copied or downloaded under a strict umask. */
function executableForAll(runDir: string): string {
  const isOpen = (statSync(process.execPath).mode & 0o005) === 0o005
  if (isOpen || process.geteuid?.() !== 0) return process.execPath
  const copy = join(runDir, 'fnd')
  copyFileSync(process.execPath, copy, constants.COPYFILE_FICLONE)
  chmodSync(copy, 0o755)
  return copy
}

function makeDir(path: string, mode: number): string {
  mkdirSync(path, { recursive: true })
  chmodSync(path, mode)
  return path
}

function writeFile(path: string, data: string | Uint8Array, mode: number): string {
  writeFileSync(path, data)
  chmodSync(path, mode)
  return path
}
