#!/usr/bin/env node
/**
 * The command that npm links. On Windows, it compiles the client at its first use and then runs it.
 * Elsewhere, packaging/fnd.sh does that, and takes this script's place for later uses.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { relink, shellScript } from '../packaging/relink.mjs'
import { handOver } from './hand-over.mjs'

const root = dirname(dirname(fileURLToPath(import.meta.url)))
const [, command, ...args] = process.argv

function buildOnce(program) {
  if (existsSync(program)) return
  // The compiler reads settings from its working directory, and writes a temporary file there.
  const cwd = dirname(program)
  mkdirSync(cwd, { recursive: true })
  const build = [join(root, 'scripts/bun.mjs'), join(root, 'build.ts')]
  const { status } = spawnSync(process.execPath, build, { cwd, stdio: ['ignore', 2, 2] })
  if (status !== 0) process.exit(status ?? 1)
}

if (process.platform === 'win32') {
  const program = join(root, 'dist/fnd.exe')
  buildOnce(program)
  handOver(program, args)
} else {
  relink(command)
  handOver('/bin/sh', [shellScript, ...args])
}
