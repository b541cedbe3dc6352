/**
 * Runs what lies beside the repository, where it does: etcd's scenarios for the Raft core, what
 * released versions promised, functions as people have them, and small things that must come out
 * right. Ends with one line, `N passed, N failed`.
 */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'

const shared = join(import.meta.dirname, '../../shared')
const root = join(import.meta.dirname, '..')
const binary = 'dist/fnd'

const shim = ['--', 'node', 'scripts/bun.mjs', 'test/raft/conformance/shim.ts']
const checks = [
  { name: 'raft-conformance', program: 'run.mjs', args: shim },
  { name: 'released', program: 'check.mjs', args: [binary] },
  { name: 'zoo', program: 'run.mjs', args: [binary] },
  { name: 'cases', program: 'run.mjs', args: [binary] },
]

let passed = 0
let failed = 0

function run({ name, program, args }) {
  const path = join(shared, name, program)
  if (!existsSync(path)) return console.log(`absent  ${name}`)
  const startedMs = performance.now()
  const { stdout, stderr, status } = spawnSync('node', [path, ...args], {
    cwd: root,
    encoding: 'utf8',
    maxBuffer: 2 ** 28,
  })
  const seconds = Math.round((performance.now() - startedMs) / 1000)
  const lines = stdout.split('\n')
  const wrong = lines.filter(line => /^(WRONG|FAIL) /.test(line))
  const isRight = status === 0 && wrong.length === 0
  if (isRight) passed += 1
  else failed += 1
  const summary = lines.findLast(line => line.trim() !== '') ?? stderr.trim().slice(-2000)
  console.log(`${isRight ? 'ok   ' : 'FAIL '} ${name}: ${summary}, ${seconds} s`)
  for (const line of wrong) console.log(`  ${line}`)
  if (!isRight && wrong.length === 0) console.log(`${stdout.slice(-4000)}\n${stderr.slice(-4000)}`)
}

for (const check of checks) run(check)
console.log(`${passed} passed, ${failed} failed`)
process.exitCode = failed === 0 ? 0 : 1
