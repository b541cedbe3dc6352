/** Machines with fnd under the shipped unit, on a switch in this process's network. */
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { $ } from 'bun'
import type { WireService } from '../../../src/wire/services.ts'
import type { WireVolume } from '../../../src/wire/volumes.ts'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { serviceImageOf } from '../docker/service-images.ts'
import { importArgumentsOf } from '../recipes/images.ts'
import { Machine } from '../service/machine.ts'

export interface Host {
  readonly name: string
  readonly address: string
  readonly machine: Machine
}

export interface Member {
  readonly name: string
  readonly host: Host
}

/** The members by Patroni's names for their roles. */
export type Roles = Readonly<Record<'leader' | 'sync_standby' | 'replica', Member>>

export const waitMs = 300_000
/** Shell code for the pid of a member on the machine. */
export const memberPid = '$(pgrep -o -x etcd)'
/** Shell code for the id of its container. */
export const memberContainer = '$(docker ps -q --filter volume=/data)'
const bridge = 'switch'
const root = join(import.meta.dir, '../../..')

export class Site implements AsyncDisposable {
  hosts: readonly Host[] = []
  #bootCount = 0
  #token = ''
  #flags = ''

  /** The host that has the examples and builds their images. */
  get first(): Host {
    return this.hosts[0] as Host
  }

  othersThan(host: Host): Host[] {
    return this.hosts.filter(one => one !== host)
  }

  async start(): Promise<void> {
    await this.#startFirst()
    await Promise.all([this.#importImages(), this.addNode().then(() => this.addNode())])
  }

  /** Starts three nodes with these flags, and without any image. */
  async startNodes(flags: string): Promise<void> {
    this.#flags = flags
    await this.#startFirst()
    await this.addNode()
    await this.addNode()
  }

  async #startFirst(): Promise<void> {
    await $`ip link add ${bridge} address 02:00:0a:00:00:fe up type bridge`
    await $`ip address add 10.0.0.254/24 dev ${bridge}`
    const { machine, address } = await this.boot()
    await machine.run(`./fnd service install --advertise ${address} ${this.#flags}`)
    this.#token = await machine.run('cat /var/lib/fnd/admin.token')
  }

  /** Boots a machine that has Docker, the executable and the examples. */
  async boot(): Promise<Host> {
    const number = ++this.#bootCount
    const name = `n${number}`
    const machine = await Machine.boot(name, { hasDockerDisk: true, hasDataDisk: true })
    const host = { name, address: `10.0.0.${number}`, machine }
    this.hosts = [...this.hosts, host]
    await machine.plugInto(bridge, name, host.address)
    await machine.put(binary, 'fnd')
    await machine.run('systemctl enable --now docker')
    await machine.run('tar -x', await $`tar -c -C ${root} --exclude .env examples`.blob())
    return host
  }

  async addNode(): Promise<void> {
    const token = await this.first.machine.run('fnd join-tokens create 2> /dev/null')
    const { machine, address } = await this.boot()
    const flags = `--join ${this.first.address}:8081 --join-token ${token} ${this.#flags}`
    await machine.run(`./fnd service install --advertise ${address} ${flags}`)
  }

  async cutPower(hosts: readonly Host[]): Promise<void> {
    for (const { name } of hosts) await $`ip link delete ${name}`
    await Promise.all(hosts.map(({ machine }) => machine.cutPower()))
  }

  async powerOn({ name, address, machine }: Host): Promise<void> {
    await machine.bootAgain()
    await machine.plugInto(bridge, name, address)
  }

  async destroy(host: Host): Promise<void> {
    await this.cutPower([host])
    this.hosts = this.othersThan(host)
    await host.machine[Symbol.asyncDispose]()
  }

  /** Silently drops the packets between a host and the others. Visitors still reach all hosts. */
  async partition(host: Host): Promise<AsyncDisposable> {
    const change = async (verb: string, rest = ''): Promise<void> => {
      for (const other of this.othersThan(host)) {
        await host.machine.run(`ip neighbour ${verb} ${other.address} dev lan ${rest}`)
        await other.machine.run(`ip neighbour ${verb} ${host.address} dev lan ${rest}`)
      }
    }
    await change('replace', 'lladdr 02:00:00:00:00:00 nud permanent')
    return { [Symbol.asyncDispose]: () => change('delete') }
  }

  /** Waits until both standbys stream, and all nodes name the primary that Patroni does. */
  waitUntilWhole(): Promise<Roles> {
    const probe = async (): Promise<Roles | undefined> => {
      await Bun.sleep(1000)
      return this.#findRoles()
    }
    return until(probe, 'the database has all its members', waitMs)
  }

  /** The machines are deleted after a failure, so this prints what they know. */
  async printLogs(): Promise<void> {
    const script = `set +e; fnd status; journalctl -u fnd -n 40 -o cat
      for id in $(docker ps -q); do docker logs --tail 40 $id; done`
    for (const { name, machine } of this.hosts)
      console.error(`--- ${name}\n${(await machine.attempt(script)).text}`)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { machine } of this.hosts) await machine[Symbol.asyncDispose]()
  }

  async #importImages(): Promise<void> {
    const send = (name: string, changes: readonly string[], tar: Blob): Promise<string> => {
      const flags = changes.map(one => `-c '${one}'`).join(' ')
      return this.first.machine.run(`docker import ${flags} - ${name}`, tar)
    }
    const { tar, changes } = serviceImageOf('bun')
    await send('oven/bun:1', changes, new Blob([await buffer(tar)]))
    for (const name of ['debian:13-slim', 'postgres:17'] as const) {
      const { files, settings } = await importArgumentsOf(name)
      await send(name, settings, await $`tar -c --numeric-owner ${files}`.blob())
    }
  }

  /** The list is empty while the node is down. */
  async #list<T>({ address }: Host, path: string): Promise<T[]> {
    const body = await fetch(`http://${address}:8080/fnd/v1/${path}`, {
      headers: { authorization: `Bearer ${this.#token}` },
      signal: AbortSignal.timeout(10_000),
    })
      .then(response => response.json())
      .catch(() => undefined)
    return Object(body).items ?? []
  }

  async #findRoles(): Promise<Roles | undefined> {
    const views = await Promise.all(this.hosts.map(one => this.#list<WireService>(one, 'services')))
    if (!views.every(all => all.filter(({ state }) => state === 'up').length === 4)) return
    const { code, text } = await this.first.machine.attempt(
      `nsenter -n -t ${memberPid} curl -fsS -m 10 127.0.0.1:8008/cluster`,
    )
    const members: Record<string, string>[] = code === 0 ? JSON.parse(text).members : []
    if (members.filter(({ state }) => state === 'streaming').length !== 2) return
    const volumes = await this.#list<WireVolume>(this.first, 'volumes')
    const [leader, sync_standby, replica] = ['leader', 'sync_standby', 'replica'].map(role => {
      const { name = '' } = members.find(one => one.role === role) ?? {}
      const home = volumes.find(one => one.function === `notes/${name}`)?.node_name
      const host = this.hosts.length === 1 ? this.first : this.hosts.find(one => one.name === home)
      return host && { name, host }
    })
    if (!leader || !sync_standby || !replica) return
    const primaries = views.map(all => all.flatMap(one => (one.is_primary ? one.function : [])))
    const isAgreed = primaries.every(names => names.join() === `notes/${leader.name}`)
    const isSpread = new Set([leader.host, sync_standby.host, replica.host]).size === views.length
    return isAgreed && isSpread ? { leader, sync_standby, replica } : undefined
  }
}
