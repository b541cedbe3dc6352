/**
 * Runs the Bun in node_modules with the given arguments. Bun's npm package installs the executable
 * with an install script. If such scripts are disabled, the executable is still in the platform
 * package, so that is searched too. This file is plain Node, because it runs before Bun.
 */

import { existsSync, statSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { handOver } from './hand-over.mjs'
import { bunFiles } from './host.mjs'

/** If fnd is a dependency of another project, Bun may be in a parent directory. */
const moduleFolders = createRequire(import.meta.url).resolve.paths('bun')

/** The placeholder, which the install script of `bun` replaces, is a few hundred bytes long. */
const executableBytesMin = 1024 * 1024

function isExecutable(path) {
  return existsSync(path) && statSync(path).size > executableBytesMin
}

const { platform, arch } = process
const isMusl =
  platform === 'linux' && process.report.getReport().header.glibcVersionRuntime === undefined
const bun = moduleFolders
  .flatMap(modules => bunFiles(platform, arch, isMusl).map(file => join(modules, file)))
  .find(isExecutable)
if (bun === undefined) {
  throw new Error(`Bun for ${platform} ${arch} is missing from node_modules. Run: npm install`)
}
handOver(bun, process.argv.slice(2))
