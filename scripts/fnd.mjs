#!/usr/bin/env node
/**
 * The command that `npm install -g` links. It compiles fnd at its first use and then runs it. An
 * install script would not do, because npm may be set to run none. Neither would a shell script,
 * because npm's shims on Windows start the interpreter that the first line names.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, rmdirSync, statSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { handOver } from './hand-over.mjs'
import { executableName } from './host.mjs'

const root = dirname(dirname(fileURLToPath(import.meta.url)))
const name = executableName('fnd', process.platform)

/** This tries it, because `access` ignores the permissions of Windows. */
function isWritable(dir) {
  try {
    rmdirSync(mkdtempSync(join(dir, '.probe-')))
    return true
  } catch (error) {
    if (['EACCES', 'EPERM', 'EROFS'].includes(error.code)) return false
    throw error
  }
}

function programPath() {
  const own = join(root, 'dist', name)
  if (existsSync(own) || isWritable(root)) return own
  // Another user installed it. Inode and change time tell one installation from the next.
  const { ino, ctimeMs } = statSync(join(root, 'package.json'), { bigint: true })
  const cache = process.env.XDG_CACHE_HOME || join(homedir(), '.cache')
  return join(cache, 'fnd', `${ino}-${ctimeMs / 1000n}`, name)
}

const program = programPath()
if (!existsSync(program)) {
  // The compiler reads settings from its working directory, and writes a temporary file there.
  const cwd = dirname(program)
  mkdirSync(cwd, { recursive: true })
  const build = [join(root, 'scripts/bun.mjs'), join(root, 'build.ts'), '--outfile', name]
  const { status } = spawnSync(process.execPath, build, { cwd, stdio: ['ignore', 2, 2] })
  if (status !== 0) process.exit(status ?? 1)
}
handOver(program, process.argv.slice(2))
