/**
 * Installs exactly what package-lock.json lists, unless that is already installed. Install scripts
 * stay disabled: nothing here needs a compiler, and scripts/bun.mjs finds Bun without them.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { npmLaunch } from './host.mjs'

const root = dirname(dirname(fileURLToPath(import.meta.url)))

function packages(path) {
  return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')).packages : undefined
}

/** npm records what it installed in a hidden lock file, which may lack optional packages. */
function isInstalled() {
  const wanted = packages(join(root, 'package-lock.json'))
  const present = packages(join(root, 'node_modules', '.package-lock.json'))
  if (present === undefined) return false
  return Object.entries(wanted).every(([path, { version, optional }]) => {
    if (path === '') return true
    const found = present[path]
    if (found === undefined) return optional === true
    return found.version === version && existsSync(join(root, path))
  })
}

if (!isInstalled()) {
  const flags = ['--no-save', '--ignore-scripts', '--no-audit', '--no-fund']
  const { file, args, shell } = npmLaunch(['install', ...flags], process.platform)
  const { status, error } = spawnSync(file, args, { cwd: root, shell, stdio: ['ignore', 2, 2] })
  if (error !== undefined) console.error(`cannot start npm: ${error.message}`)
  process.exitCode = status ?? 1
  // Only Bun's install script is run: it moves the executable to where `npx bun` expects it.
  if (status === 0)
    spawnSync(process.execPath, ['node_modules/bun/install.js'], { cwd: root, stdio: 'ignore' })
}
