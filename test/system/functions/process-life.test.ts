/** No function outlives its server, with or without root. */

import { expect, test } from 'bun:test'
import { createHash } from 'node:crypto'
import { chmodSync, chownSync, existsSync, mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { ownBlock } from '../../../src/exec/process/uids.ts'
import { processesOf } from '../../e2e/fnd.ts'
import { fixtures } from '../../exec/process/process-driver.ts'
import { dirs } from '../../exec/process/process-life-setup.ts'
import { isAlive } from '../../processes.ts'
import { until } from '../../until.ts'

const nobody = 65_534

function newDataDir(): string {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-life-'))
  dirs.push(dir)
  return dir
}

interface HostReport {
  readonly level: string
  readonly measures: readonly { name: string; enforced: boolean; note: string }[]
  readonly pids: readonly number[]
  readonly answers: readonly string[]
}

const root = resolve(import.meta.dir, '../../..')
const hostProgram = join(fixtures, 'driver-host.ts')

/**
 * Runs as another user, who may lack access to this checkout. A private mount namespace therefore
 * exposes the checkout under a world-readable directory.
 */
function commandAsNobody(dataDir: string): string[] {
  const tree = mkdtempSync(join(tmpdir(), 'fnd-tree-'))
  dirs.push(tree)
  chmodSync(tree, 0o755)
  const shown = (path: string) => (path.startsWith(root) ? tree + path.slice(root.length) : path)
  const user = ['setpriv', `--reuid=${nobody}`, `--regid=${nobody}`, '--clear-groups']
  const script = 'mount --bind "$0" "$1" && cd "$1" && shift && exec "$@"'
  const host = [shown(process.execPath), shown(hostProgram), dataDir]
  return ['unshare', '--mount', 'sh', '-c', script, root, tree, ...user, ...host]
}

async function startHost(
  dataDir: string,
  command: readonly string[] = [process.execPath, hostProgram, dataDir],
) {
  const host = Bun.spawn([...command], {
    stdin: 'pipe',
    stdout: 'pipe',
    stderr: 'inherit',
    env: { PATH: process.env.PATH ?? '', TMPDIR: dataDir, HOME: dataDir },
  })
  const reader = host.stdout.getReader()
  const decoder = new TextDecoder()
  let text = ''
  while (!text.includes('\n')) {
    const { done, value } = await reader.read()
    if (done) throw new Error(`the host process exited: ${text}`)
    text += decoder.decode(value)
  }
  return { host, report: JSON.parse(text) as HostReport }
}

/** Returns a new data directory whose instances get the same block of uids as those of `other`. */
function collidingDataDir(other: string): string {
  const blockOf = (dir: string) =>
    ownBlock(createHash('sha256').update(dir).digest().readUInt16BE(0))
  const parent = newDataDir()
  for (let count = 0; ; count++) {
    const dir = join(parent, `${count}`)
    if (blockOf(dir) !== blockOf(other)) continue
    mkdirSync(dir)
    return dir
  }
}

test("a start kills leftovers with its uids, but not another server's instances", async () => {
  const dataDir = newDataDir()
  const { host, report } = await startHost(dataDir)
  const runAnother = async () => {
    const { host: other } = await startHost(collidingDataDir(dataDir))
    other.stdin.end()
    expect(await other.exited).toBe(0)
  }
  try {
    const { uid } = statSync(`/proc/${report.pids[0]}`)
    await using stray = Bun.spawn(['setpriv', `--reuid=${uid}`, 'sleep', '600'])
    await until(() => statSync(`/proc/${stray.pid}`).uid === uid, 'it has the uid of an instance')
    await runAnother()
    await until(() => !isAlive(stray.pid), 'the stray process is killed')
    expect(report.pids.map(isAlive)).toEqual([true, true])

    // A restart on their data directory deletes this file.
    rmSync(join(dataDir, 'run/worker.js'))
    await runAnother()
    await until(() => !report.pids.some(isAlive), 'the instances are killed as leftovers')
  } finally {
    host.stdin.end()
    await host.exited
  }
})

test('without root: only limits are enforced, fnd says so, and calls work', async () => {
  const dataDir = newDataDir()
  chownSync(dataDir, nobody, nobody)
  chmodSync(dataDir, 0o755)
  const { host, report } = await startHost(dataDir, commandAsNobody(dataDir))
  expect(report).toMatchObject({ level: 'process', answers: ['hello', 'hello'] })
  const uid = report.measures.find(measure => measure.name === 'uid')
  expect(uid).toEqual({ name: 'uid', enforced: false, note: 'fnd does not run as root' })
  const memory = report.measures.find(measure => measure.name === 'memory')
  expect(memory?.note).toContain('polled')
  host.stdin.end()
  expect(await host.exited).toBe(0)
  expect(processesOf(dataDir)).toEqual([])
})

test('without root: the next start kills the processes that a killed fnd left', async () => {
  const dataDir = newDataDir()
  chownSync(dataDir, nobody, nobody)
  const first = await startHost(dataDir, commandAsNobody(dataDir))
  first.host.kill('SIGKILL')
  await first.host.exited
  await until(
    () => !first.report.pids.some(pid => existsSync(`/proc/${pid}`)),
    'the leftover processes have exited',
  )
  const second = await startHost(dataDir, commandAsNobody(dataDir))
  second.host.stdin.end()
  await second.host.exited
  expect(processesOf(dataDir)).toEqual([])
})
