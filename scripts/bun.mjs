/**
 * Runs the Bun in node_modules with the given arguments. Bun's npm package installs the executable
 * with an install script. If such scripts are disabled, the executable is still in the platform
 * package, so that is searched too. This file is plain Node, because it runs before Bun.
 */

import { spawn } from 'node:child_process'
import { existsSync, statSync } from 'node:fs'
import { createRequire } from 'node:module'
import { constants } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** If fnd is a dependency of another project, Bun may be in a parent directory. */
const moduleFolders = createRequire(import.meta.url).resolve.paths('bun')

/** The placeholder, which the install script of `bun` replaces, is a few hundred bytes long. */
const executableBytesMin = 1024 * 1024

function isExecutable(path) {
  return existsSync(path) && statSync(path).size > executableBytesMin
}

function isMusl() {
  if (process.platform !== 'linux') return false
  return process.report.getReport().header.glibcVersionRuntime === undefined
}

export function bunPath() {
  const cpu = process.arch === 'arm64' ? 'aarch64' : process.arch
  const platform = `bun-${process.platform}-${cpu}`
  const packages = isMusl() ? [`${platform}-musl`] : [platform]
  const paths = moduleFolders.flatMap(modules => [
    join(modules, 'bun', 'bin', 'bun.exe'),
    ...packages.map(name => join(modules, '@oven', name, 'bin', 'bun')),
  ])
  const found = paths.find(isExecutable)
  if (found === undefined) {
    throw new Error(`Bun for ${platform} is missing from node_modules. Run: npm install`)
  }
  return found
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const child = spawn(bunPath(), process.argv.slice(2), { stdio: 'inherit' })
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
    process.on(signal, () => child.kill(signal))
  }
  child.on('exit', (code, signal) => {
    process.exitCode = signal === null ? (code ?? 1) : 128 + (constants.signals[signal] ?? 0)
  })
}
