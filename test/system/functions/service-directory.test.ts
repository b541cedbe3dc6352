/** The writable directory of web services, in each of the ways in which a host can provide it. */
import { describe, expect, test } from 'bun:test'
import { existsSync, readFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { deployService, tryService } from '../../exec/service/setup.ts'
import { testWorkspace } from '../../exec/service/workspace-contract.ts'

const asUser = 'unshare --map-user=1000 --map-group=1000'
const inShell = (script: string) => ['sh', '-c', `${script} "$0"`]

describe('in the sandbox', () => {
  const fnd = testWorkspace([], true)

  test('a start that fails for another reason does not cost later ones their overlay', async () => {
    const hasOverlay = `/ .fn overlay /.test(fs.readFileSync('/proc/self/mounts', 'utf8'))`
    expect(await (await deployService(fnd)).run(hasOverlay)).toBe(true)
    const commands = join(fnd.dataDir, 'run/commands')
    renameSync(commands, `${commands}.away`)
    const failed = await tryService(fnd, {}).finally(() => renameSync(`${commands}.away`, commands))
    expect(JSON.stringify(failed)).toContain('ENOENT')
    expect(await (await deployService(fnd)).run(hasOverlay)).toBe(true)
    expect(fnd.logText()).not.toContain('no overlay')
  })

  test('/dev/shm is as large as the memory limit', async () => {
    const { run } = await deployService(fnd)
    const size = `(({ bsize, blocks }) => bsize * blocks)(fs.statfsSync('/dev/shm'))`
    expect(await run(`${size} / 2 ** 20 - process.env.FN_MEMORY`)).toBe(0)
  })

  test('the usual runtime paths are writable, and nothing else', async () => {
    const { run } = await deployService(fnd)
    const write = (dir: string) => run(`fs.writeFileSync('${dir}/file', '')`)
    for (const dir of ['/tmp', '/dev/shm', '/var/run', '/var/tmp', '/var/lib/php/sessions']) {
      expect(await write(dir)).toBeNull()
    }
    for (const dir of ['/', '/usr', '/.fnd/commands']) expect(await write(dir)).toBe('EROFS')
    expect(await run(`fs.readdirSync('/.fnd/rw')`)).toBe('EACCES')
    expect(await run(`require('child_process').execSync('id -un').toString()`)).toBe('app\n')
  })
})

describe('as an ordinary user', () => {
  // Ubuntu's AppArmor policy, which GitHub's runners have, can forbid that user to mount anything.
  const sysctl = '/proc/sys/kernel/apparmor_restrict_unprivileged_userns'
  const mayBeRestricted = existsSync(sysctl) && readFileSync(sysctl, 'utf8').trim() === '1'
  testWorkspace(inShell(`exec ${asUser}`), mayBeRestricted ? undefined : true)
})

describe('as an ordinary user without user namespaces', () => {
  const limit = 'echo 1 > /proc/sys/user/max_user_namespaces'
  testWorkspace(['unshare', '--map-root-user', ...inShell(`${limit} && exec ${asUser}`)], false)
})

test('a start keeps a volume that an earlier release left mounted in a copy', async () => {
  await using fnd = new Fnd()
  const point = '"$FND_DATA/run/work/1/app/my data"'
  const leak = `mkdir -p volume ${point} && echo rows > volume/db && mount --bind volume ${point}`
  await fnd.start('unshare', ['--mount', ...inShell(`${leak} && exec`), binary])
  expect(readFileSync(join(fnd.dir, 'volume/db'), 'utf8')).toBe('rows\n')
  expect(existsSync(join(fnd.dataDir, 'run/work/1'))).toBe(false)
})
