/** Functions that try to escape their sandbox. */
import { describe, expect, test } from 'bun:test'
import { existsSync } from 'node:fs'
import {
  attempt,
  mib,
  neighbour,
  openAll,
  privateSocket,
  secretPath,
  start,
  testDir,
  testLimits,
} from '../../exec/process/hostile.ts'

describe('a hostile function in the namespace sandbox', () => {
  openAll('namespaces')

  test('sees neither the data directory nor other functions', async () => {
    const instance = await start()
    expect(await attempt(instance, 'read', secretPath)).toEqual({ worked: false, value: 'ENOENT' })
    expect(await attempt(instance, 'list', testDir.dataDir)).toMatchObject({ worked: false })
    expect(await attempt(instance, 'list', '/root')).toMatchObject({ worked: false })
    expect((await attempt(instance, 'list', '/fn')).value).toEqual(['hostile.js'])
    const rooted = await attempt(instance, 'list', `/proc/${process.pid}/root`)
    expect(rooted).toMatchObject({ worked: false })
  })

  test('cannot change its bundle, the system, or fnd itself', async () => {
    const instance = await start()
    for (const path of [
      '/fn/hostile.js',
      '/fn/new',
      '/etc/passwd',
      '/usr/new',
      '/new',
      '/.fnd/fnd',
    ]) {
      expect((await attempt(instance, 'write', path)).worked).toBe(false)
    }
    expect((await attempt(instance, 'write', '/tmp/mine')).worked).toBe(true)
  })

  test('has its own uid, no privileges, and no way to gain any', async () => {
    const [instance, other] = [await start(), await start()]
    const [uid, gid, groups, pid] = await attempt<[number, number, number[], number]>(
      instance,
      'ids',
    )
    expect(uid).toBeGreaterThanOrEqual(0x6000_0000)
    expect([gid, groups]).toEqual([uid, []])
    const [otherUid, , , otherPid] = await attempt<number[]>(other, 'ids')
    expect(otherUid).not.toBe(uid)
    expect(otherPid).not.toBe(pid)
    const status = await attempt(instance, 'read', '/proc/self/status')
    for (const line of ['CapEff', 'CapPrm', 'CapBnd', 'CapAmb', 'CapInh']) {
      expect(status.value).toMatch(new RegExp(`${line}:\\s0{16}`))
    }
    expect(status.value).toMatch(/NoNewPrivs:\s1/)
    for (const command of ['unshare -U true', 'mount -t tmpfs x /tmp', 'su -c id', 'chroot / id']) {
      expect((await attempt(instance, 'run', command)).status).not.toBe(0)
    }
  })

  test('sees and signals only its own processes', async () => {
    const instance = await start()
    const [, , , ownPid] = await attempt<number[]>(instance, 'ids')
    expect(await attempt<unknown>(instance, 'processes')).toEqual([1, ownPid])
    for (const pid of [process.pid, neighbour.pid]) {
      expect(await attempt(instance, 'kill', pid)).toEqual({ worked: false, value: 'ESRCH' })
    }
    await attempt(instance, 'kill', -1)
  })

  test('finds no private socket of fnd', async () => {
    const instance = await start()
    expect(await attempt(instance, 'connect', privateSocket)).toMatchObject({ worked: false })
  })

  test('finds nothing of fnd in its environment or descriptors', async () => {
    const instance = await start()
    const env = JSON.stringify(await attempt(instance, 'env'))
    expect(env).not.toContain(testDir.dataDir)
    const seen = await attempt(instance, 'run', 'cat /proc/1/environ; ls -l /proc/1/fd')
    expect(seen.text).not.toContain(testDir.dataDir)
    expect(await attempt<unknown>(instance, 'host')).toMatch(/^fnd-[\da-f]{6}-\d+-\d+$/)
  })

  test("has no network, not even loopback, with network 'none'", async () => {
    const server = Bun.serve({ port: 0, fetch: () => new Response('host') })
    const [open, cut] = [await start(), await start({ network: 'none' })]
    const url = `http://127.0.0.1:${server.port}/`
    expect(await attempt(open, 'fetch', url)).toEqual({ worked: true, value: 200 })
    expect(await attempt(cut, 'fetch', url)).toMatchObject({ worked: false })
    await server.stop(true)
  })

  test('can fill only its own disk, and only up to the limit', async () => {
    const instance = await start()
    const { written, value } = await attempt(instance, 'fill-disk')
    expect(value).toBe('ENOSPC')
    expect(written).toBeLessThanOrEqual(8 * mib)
    const inodes = await start()
    expect((await attempt(inodes, 'fill-inodes')).value).toBe('ENOSPC')
  })

  test('cannot fork beyond the limit, and its children die with it', async () => {
    const instance = await start()
    const forked = await attempt<number>(instance, 'fork-bomb')
    expect(forked).toBeGreaterThan(10)
    expect(forked).toBeLessThan(60)
    const shell = await start()
    await attempt(shell, 'shell-bomb')
    expect(await attempt<unknown>(neighbour, 'hello')).toBe('hello')
  })

  test('has the memory of its child processes counted too', async () => {
    const instance = await start()
    expect(await attempt<unknown>(instance, 'allocate-child')).toEqual({
      status: null,
      signal: 'SIGKILL',
    })
  })

  test('cannot leave a daemon running after its instance stops', async () => {
    const instance = await start()
    expect(await attempt<number>(instance, 'daemon')).toBeGreaterThan(1)
    await instance.stop(0)
    expect(existsSync(`/proc/${instance.pid}`)).toBe(false)
  })

  test('gains nothing by replacing its socket directory with a link to /', async () => {
    const instance = await start()
    expect(await attempt(instance, 'move-sockets')).toMatchObject({ worked: true })
    expect(await attempt<unknown>(instance, 'hello')).toBe('hello')
  })
})

testLimits('namespaces')
