/** The virtual IP: the compiled binary on machines that are network namespaces. */

import { beforeEach, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { binary } from '../../e2e/fnd.ts'
import { isAlive } from '../../processes.ts'
import { until } from '../../until.ts'
import { run } from '../chaos/hosts.ts'
import type { Member } from '../chaos/member.ts'
import { shareSetup } from '../shared-setup.ts'
import { port, startClient, VirtualIpCluster } from './virtual-ip-cluster.ts'

setDefaultTimeout(120_000)

/** A lease of two seconds, so that a busy test machine does not move the address by itself. */
const longLease = { FND_ELECTION_TIMEOUT: '1s' }

function waitForStatus(member: Member, pattern: RegExp) {
  return until(async () => {
    const output = await member.cli('status')
    return pattern.test(output.stdout) && output
  }, `fnd status on ${member.name} says ${pattern}`)
}

describe('on an interface', () => {
  let net: VirtualIpCluster
  const others = (member: Member) => net.members.filter(one => one !== member) as [Member, Member]

  const setup = shareSetup(async resources => {
    // The nodes find their own addresses, which must never be the virtual one.
    net = resources.use(await VirtualIpCluster.bare(3, { ...longLease, FND_ADVERTISE: '' }))
    await net.form()
  })
  beforeEach(async () => {
    for (const member of net.members) if (!member.isRunning) await net.start(member)
    await net.cluster.waitUntilHealthy()
  })

  test('one node holds it, all agree which, and it is never a source address', async () => {
    const holder = await net.waitForHolder()
    for (const member of net.members) {
      await waitForStatus(member, new RegExp(`virtual IP +${net.v4}, .* held by ${holder.name} `))
      const metrics = await member.request('GET', '/metrics')
      expect(metrics?.body).toContain(`\nfnd_virtual_ip_held ${Number(member === holder)}`)
    }
    for (const neighbor of [net.v4, net.v6].map(address => address.replace(/100$/, '101'))) {
      const route = run(holder.machine.inside(['ip', 'route', 'get', neighbor]))
      expect(route).toContain(`src ${neighbor.replace(/101$/, String(holder.machine.index))} `)
    }
  })

  test('it stays where it is when the leader changes', async () => {
    const holder = await net.waitForHolder()
    const acquisitions = () => holder.logText().split('holds the virtual IP').length
    const before = acquisitions()
    for (const to of [holder, ...others(holder)]) await holder.cli('nodes', 'transfer', to.name)
    expect(await net.waitForHolder()).toBe(holder)
    expect(acquisitions()).toBe(before)
  })

  test('a stop hands it over, and no request fails', async () => {
    const holder = await net.waitForHolder()
    const file = join(net.cluster.machines.dir, 'slow.ts')
    writeFileSync(file, "export default async () => { await Bun.sleep(3000); return 'slow' }")
    expect(await holder.cli('deploy', file)).toMatchObject({ code: 0 })
    const slow = fetch(`http://${net.v4}:${port}/t/default/slow`).then(response => response.text())
    // Browsers open connections in advance, so an idle one may never have had a request.
    const idleEnds = ['GET /healthz HTTP/1.1\r\nHost: fnd\r\n\r\n', ''].map(request => {
      const idle = connect({ host: net.v6, port })
      idle.resume().write(request)
      return new Promise(resolve => idle.on('end', () => resolve('closed')).on('error', resolve))
    })
    using _ = net.prioritizeClients()
    const clients = [net.v4, net.v6].flatMap(host => [
      startClient(host, true),
      startClient(host, false),
    ])
    await until(async () => {
      const all = await Promise.all(net.members.map(one => one.api('GET', '/fnd/v1/status')))
      return all.some(status => status.calls_running > 0)
    }, 'the slow call runs')
    // Inspecting the machines blocks this process and its clients, so do that afterwards.
    expect(await holder.stop()).toBe(0)
    await net.waitForHolder(holder)
    for (const tally of await Promise.all(clients.map(stop => stop()))) {
      expect(tally.failures).toEqual([])
      expect(tally.answered).toBeGreaterThan(0)
    }
    expect(await slow).toBe('slow')
    expect(await Promise.all(idleEnds)).toEqual(['closed', 'closed'])
  })

  test('a drained node hands it over, also as the leader, and can hold it again', async () => {
    const holder = await net.waitForHolder()
    const change = async (action: string, { name }: Member) =>
      expect(await holder.cli('nodes', action, name)).toMatchObject({ code: 0, stderr: '' })
    await change('transfer', holder)
    await change('drain', holder)
    await net.waitForHolder(holder)
    await change('undrain', holder)
    for (const other of others(holder)) await change('drain', other)
    await until(() => net.holders()[0] === holder, 'the only ready node holds the address')
    expect(await net.waitForHolder()).toBe(holder)
    for (const other of others(holder)) await change('undrain', other)
    await net.cluster.waitUntilHealthy()
  })

  test('a killed node loses it, and does not advertise it after a quick restart', async () => {
    const holder = await net.waitForHolder()
    await holder.kill()
    const next = await net.waitForHolder(holder)
    await net.start(holder)
    await net.cluster.waitUntilHealthy()
    await next.kill()
    await net.start(next)
    await net.cluster.waitUntilHealthy()
    const { items } = await next.api('GET', '/fnd/v1/nodes')
    expect(items.map((node: { address: string }) => node.address)).toEqual(
      net.members.map(member => member.peerAddress),
    )
  })

  test('a frozen node loses it, and does not take it back when it wakes', async () => {
    const holder = await net.waitForHolder()
    holder.signal('SIGSTOP')
    const next = await net.waitForHolder(holder)
    holder.signal('SIGCONT')
    await waitForStatus(holder, new RegExp(`held by ${next.name} `))
    expect(net.holders()).toEqual([next])
  })

  test('an isolated node gives it up before another takes it', async () => {
    const holder = await net.waitForHolder()
    net.cluster.machines.partition(
      [holder.machine],
      others(holder).map(({ machine }) => machine),
    )
    const next = await net.waitForHolder(holder)
    const lastTime = (member: Member, text: string) => {
      const lines = member.logText().split('\n')
      return new Date(JSON.parse(lines.findLast(line => line.includes(text)) ?? '').time).getTime()
    }
    expect(lastTime(holder, 'gave up the virtual IP')).toBeLessThan(
      lastTime(next, 'holds the virtual IP'),
    )
    net.cluster.machines.heal()
    await net.cluster.waitUntilHealthy()
  })

  test('without a majority no node holds it, and status says so', async () => {
    const holder = await net.waitForHolder()
    for (const other of others(holder)) await other.kill()
    await until(() => net.holders().length === 0, 'the last node releases the address')
    const output = await waitForStatus(holder, /no node holds the virtual IP/)
    expect(output.code).toBe(7)
    for (const other of others(holder)) await net.start(other)
    await net.waitForHolder()
  })

  test('a node with other addresses than the holder is reported', async () => {
    const holder = await net.waitForHolder()
    const [other] = others(holder)
    await other.stop()
    // The empty value drops the addresses that every member is given.
    await net.start(other, ['--virtual-ip', '', '--virtual-ip', net.v4])
    await waitForStatus(holder, new RegExp(`${other.name} .*: its --virtual-ip is "${net.v4}"`))
    await other.stop()
  })

  test('a node that leaves hands it over', async () => {
    setup.discardAfterTest()
    const holder = await net.waitForHolder()
    expect(await holder.cli('leave')).toMatchObject({ code: 0 })
    expect(await holder.exited).toBe(0)
    await net.waitForHolder(holder)
  })
})

test('clients that only listen are disconnected when the holder gives it up', async () => {
  await using net = await VirtualIpCluster.bare(3, longLease)
  await net.form()
  let holder = await net.waitForHolder()
  const file = join(net.cluster.machines.dir, 'events.ts')
  const events = `new ReadableStream({ start: out => setInterval(() => out.enqueue('.'), 20) })`
  writeFileSync(file, `export default { fetch: () => new Response(${events}) }`)
  expect(await holder.cli('deploy', file, '--timeout', '300')).toMatchObject({ code: 0 })
  const others = () => net.members.filter(one => one !== holder).map(({ machine }) => machine)
  const moves = [
    () => holder.cli('nodes', 'drain', holder.name),
    () => net.cluster.machines.partition([holder.machine], others()),
  ]
  for (const move of moves) {
    const sockets = [net.v4, net.v6].flatMap(host =>
      ['/t/default/events', '/healthz'].map(path => {
        const socket = connect({ host, port }).on('error', () => undefined)
        socket.write(`GET ${path} HTTP/1.1\r\nHost: fnd\r\n\r\n`)
        return socket.resume()
      }),
    )
    await until(() => sockets.every(({ bytesRead }) => bytesRead > 0), 'the responses begin')
    await move()
    holder = await net.waitForHolder(holder)
    await until(() => sockets.every(({ destroyed }) => destroyed), 'the clients are disconnected')
    for (const { name } of net.members) await holder.cli('nodes', 'undrain', name)
  }
})

test('a wiped node that starts without --join never takes it', async () => {
  await using net = await VirtualIpCluster.bare(3, longLease)
  await net.form()
  const { first } = net.cluster
  const rest = net.members.filter(member => member !== first)
  const startWiped = async (flags: readonly string[]) => {
    await first.stop()
    first.wipe()
    await first.start([...flags, '--listen', `[::]:${port}`])
    first.login()
  }

  // Its old peers reach it before its first claim, which protects an address in a cloud too.
  const marker = join(net.cluster.machines.dir, 'moved')
  await startWiped(['--virtual-ip', net.v4, '--virtual-ip-command', `touch ${marker}`])
  await waitForStatus(first, /no node holds the virtual IP/)
  expect(existsSync(marker)).toBe(false)

  // On another peer port they cannot reach it, and it finds that the address is in use.
  for (const address of [`${net.v4}/24`, `${net.v6}/64`]) {
    await startWiped(['--virtual-ip', address, '--peer-listen', ':9091'])
    await waitForStatus(first, /another machine already uses that address/)
    expect(first.logText()).not.toContain('this node holds the virtual IP')
  }
  await net.waitForHolder(first)

  for (const member of rest) await member.kill()
  await until(() => net.holders()[0] === first, 'the node takes the address once it is free')
})

test('a start fails with the reason if the machine cannot hold the address', async () => {
  await using net = await VirtualIpCluster.bare(1)
  const { machine, dataDir } = net.cluster.first
  const refusal = async (flags: readonly string[], before: readonly string[] = []) => {
    const child = Bun.spawn(machine.inside([...before, binary, '--data', dataDir, ...flags]), {
      env: { PATH: process.env.PATH ?? '', HOME: machine.dir },
      stderr: 'pipe',
      timeout: 30_000,
    })
    expect(await child.exited).toBe(1)
    return new Response(child.stderr).text()
  }
  const wanted = ['--virtual-ip', `${net.v4}/24`]
  for (const capability of ['net_admin', 'net_raw']) {
    const without = ['setpriv', '--bounding-set', `-${capability}`]
    expect(await refusal(wanted, without)).toContain('grant it CAP_NET_ADMIN and CAP_NET_RAW')
  }
  expect(await refusal(['--virtual-ip', '192.0.2.7/24'])).toContain('no interface of this machine')
  expect(await refusal([...wanted, '--virtual-ip-interface', 'eth9'])).toContain(
    'no interface eth9',
  )
  expect(await refusal([...wanted, '--virtual-ip-interface', 'lo'])).toContain('not an Ethernet')
  expect(await refusal(['--virtual-ip', `${machine.address}/24`])).toContain('already has')
  expect(run(machine.inside(['ip', 'address']))).toContain(`${machine.address}/24`)
  expect(existsSync(machine.outside(dataDir))).toBe(false)
})

test('a node holds it on a named interface only while that has a carrier', async () => {
  await using net = await VirtualIpCluster.bare(1, longLease)
  const { first } = net.cluster
  const ip = (words: string) => run(first.machine.inside(['ip', ...words.split(' ')]))
  const isHeld = () => ip('address show public').includes('198.51.100.7/24')
  ip('link add public up type veth peer name far')
  net.flags = () => ['--virtual-ip', '198.51.100.7/24', '--virtual-ip-interface', 'public']
  await net.start(first)
  await waitForStatus(first, /virtual IP 198.51.100.7 on public: .* is down/)
  ip('link set far up')
  await until(isHeld, 'the node takes the address')
  ip('link set far down')
  await until(() => !isHeld(), 'the node releases the address')
})

test('a command moves it; if it fails or hangs, status says so and another tries', async () => {
  await using net = await VirtualIpCluster.bare(3, {
    ...longLease,
    FND_VIRTUAL_IP_COMMAND_TIMEOUT: '3s',
  })
  const [plain, second, third] = net.members as [Member, Member, Member]
  const path = (name: string) => join(net.cluster.machines.dir, name)
  const command = `cd ${path('')}
    if [ -e $FND_NAME.fails ]; then echo quota exceeded >&2; exit 3; fi
    if [ -e $FND_NAME.hangs ]; then sleep 600 & echo $! > sleeper; wait; fi
    sleep 0.5; echo $FND_VIRTUAL_IP $FND_NAME > assigned`
  const flags = ['--virtual-ip', '203.0.113.7', '--virtual-ip-command', command]
  net.flags = member => (member === plain ? [] : flags)
  const assigned = () => readFileSync(path('assigned'), 'utf8').trim()
  for (const name of ['assigned', 'm2.fails', 'm3.hangs']) writeFileSync(path(name), '')
  await net.form()

  await waitForStatus(plain, /m2 \(node 2\): .* failed with exit code 3: quota exceeded/)
  const output = await waitForStatus(plain, /m3 \(node 3\): .* did not finish within 3 s/)
  expect(output.code).toBe(6)
  const sleeper = Number(readFileSync(path('sleeper'), 'utf8'))
  await until(() => !isAlive(sleeper), 'the children of the command are killed')

  rmSync(path('m3.hangs'))
  await waitForStatus(plain, /203.0.113.7 held by m3 /)
  expect(assigned()).toBe('203.0.113.7 m3')

  rmSync(path('m2.fails'))
  await second.stop()
  await net.start(second)
  await until(async () => (await second.request('GET', '/readyz'))?.status === 200, 'm2 is ready')
  await third.stop()
  expect(assigned()).toBe('203.0.113.7 m2')
  expect(run(second.machine.inside(['ip', 'address']))).not.toContain('203.0.113.7')
})
