/** A host that lacks a resource: only the affected operations fail. */

import { afterAll, expect, test } from 'bun:test'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { binary, Fnd, openFiles, processesOf } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

const dir = mkdtempSync(join(tmpdir(), 'fnd-scarce-'))
const openFilesMax = 60

afterAll(() => rmSync(dir, { recursive: true }))

/** Creates a wrapper that runs these shell lines and then executes fnd. */
function wrapperScript(name: string, lines: string): string {
  const path = join(dir, name)
  writeFileSync(path, `#!/bin/sh\n${lines}\nexec ${binary} "$@"\n`, { mode: 0o755 })
  return path
}

const hello = { source: 'export default () => "hi"' }

test('fnd recovers after clients have used up its file descriptors', async () => {
  await using fnd = new Fnd()
  await fnd.start(wrapperScript('few-files', `ulimit -n ${openFilesMax}`))
  const warm = await fnd.deploy('warm', hello)
  const cold = await fnd.deploy('cold', hello)
  expect((await fetch(warm.url)).status).toBe(200)
  // Use up the descriptors with idle connections.
  const idle = Array.from({ length: openFilesMax }, () => {
    const socket = connect(fnd.port, '127.0.0.1')
    socket.on('error', () => undefined)
    return socket
  })
  await until(
    () => openFiles(fnd.pid).length >= openFilesMax - 1,
    'the descriptor limit is reached',
  )
  const refused = await fetch(cold.url, { signal: AbortSignal.timeout(10_000) }).then(
    response => response.status,
    () => 0,
  )
  expect([0, 200, 502]).toContain(refused)
  for (const socket of idle) socket.destroy()
  await until(async () => (await fetch(cold.url)).status === 200, 'the cold function starts')
  expect((await fetch(warm.url)).status).toBe(200)
  expect(fnd.process.exitCode).toBeNull()
})

/** Like `wrapperScript`, but runs the lines in a private mount namespace. */
function wrapperWithMounts(name: string, lines: string): string {
  const inner = wrapperScript(`${name}-inside`, lines)
  const path = join(dir, name)
  writeFileSync(path, `#!/bin/sh\nexec unshare -m ${inner} "$@"\n`, { mode: 0o755 })
  return path
}

const readOnlyGroups = `
for dir in /sys/fs/cgroup /sys/fs/cgroup/*; do
  mount -o remount,bind,ro "$dir" 2>/dev/null
done`

test('fnd runs without cgroups if they have become read-only', async () => {
  await using fnd = await Fnd.start()
  const fn = await fnd.deploy('hello', hello)
  // A killed fnd leaves its cgroups behind.
  await fnd.stop('SIGKILL')
  await until(() => processesOf(fnd.dataDir).length === 0)
  await fnd.start(wrapperWithMounts('read-only-groups', readOnlyGroups))
  expect((await fetch(`${fnd.url}${new URL(fn.url).pathname}`)).status).toBe(200)
})

test('fnd starts although it cannot record its address in the home directory', async () => {
  await using fnd = await Fnd.start({ XDG_STATE_HOME: '/proc/none' })
  expect((await fetch(`${fnd.url}/readyz`)).status).toBe(200)
})

// Likewise, /tmp does not matter when temporary files go elsewhere.
test('fnd starts although /tmp is read-only', async () => {
  await using fnd = new Fnd()
  const bind = `mount -o bind /tmp /tmp && mount -o bind ${fnd.dir} ${fnd.dir}`
  await fnd.start(wrapperWithMounts('read-only-tmp', `${bind} && mount -o remount,bind,ro /tmp`))
  const fn = await fnd.deploy('hello', hello)
  expect((await fetch(fn.url)).status).toBe(200)
})
