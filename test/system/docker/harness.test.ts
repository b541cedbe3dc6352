/** Tests what the other container tests rely on without showing it: refusals and clean-up. */

import { describe, expect, test } from 'bun:test'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import Docker from 'dockerode'
import { until } from '../../until.ts'
import { Daemon } from './daemon.ts'
import { makeImages } from './images.ts'
import { removeLeftovers } from './leftovers.ts'
import { sharedDaemon } from './shared.ts'

const daemon = await sharedDaemon(docker => makeImages(docker, ['fn-static']))

describe('daemon', () => {
  test('the gateway keeps its MAC address while containers come and go', async () => {
    const { bridge } = JSON.parse(readFileSync(join(daemon.dir, 'owner.json'), 'utf8'))
    const address = () => readFileSync(`/sys/class/net/${bridge}/address`, 'utf8')
    const before = address()
    await makeImages(daemon.docker, ['fn-never'])
    const container = await daemon.docker.createContainer({ Image: 'fn-never:1' })
    await container.start()
    expect(address()).toBe(before)
    await container.remove({ force: true })
    expect(address()).toBe(before)
  })

  test('a client with a certificate is served over TCP, and no other', async () => {
    await using other = await Daemon.start({ tls: true })
    const url = new URL(other.tcpHost ?? '')
    const target = { host: url.hostname, port: url.port, protocol: 'https' as const }
    const file = (name: string) => readFileSync(join(other.certDir, name))
    const ca = file('ca.pem')
    const known = new Docker({ ...target, ca, cert: file('cert.pem'), key: file('key.pem') })
    expect(String(await known.ping())).toBe('OK')
    await expect(new Docker({ ...target, ca }).ping()).rejects.toThrow()
  })

  test('containers outlive a daemon with live restore, until stop removes them', async () => {
    const other = await Daemon.start({ liveRestore: true })
    await makeImages(other.docker, ['fn-never'])
    const container = await other.docker.createContainer({ Image: 'fn-never:1' })
    await container.start()
    const { Pid: pid } = (await container.inspect()).State
    await other.restart()
    expect((await container.inspect()).State).toMatchObject({ Running: true, Pid: pid })
    await other.stop()
    await until(() => !existsSync(`/proc/${pid}/exe`), 'the container process exits')
    expect(existsSync(other.dir)).toBe(false)
  })

  test('what a crashed run left behind is removed', async () => {
    const other = await Daemon.start({ bridge: true, diskMb: 50 })
    await makeImages(other.docker, ['fn-never'])
    const container = await other.docker.createContainer({ Image: 'fn-never:1' })
    await container.start()
    const { Pid: pid } = (await container.inspect()).State
    const ownerPath = join(other.dir, 'owner.json')
    const owner = JSON.parse(readFileSync(ownerPath, 'utf8')) as { bridge: string }
    // Another test may reuse the name of the bridge at once, but not its index.
    const bridgeIndex = () => $`cat /sys/class/net/${owner.bridge}/ifindex`.nothrow().text()
    const index = await bridgeIndex()
    writeFileSync(ownerPath, JSON.stringify({ ...owner, startTime: 'long ago' }))
    removeLeftovers()
    expect(existsSync(other.dir)).toBe(false)
    await until(() => !existsSync(`/proc/${pid}/exe`), 'the container process exits')
    expect(await bridgeIndex()).not.toBe(index)
    expect(readFileSync('/proc/self/mountinfo', 'utf8')).not.toContain(other.dir)
  })
})
