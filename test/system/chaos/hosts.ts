/**
 * Simulated machines for cluster tests. Each has its own network, behind a switch that can cut or
 * degrade every link, and its own small file system, which can be filled. A machine is a set of
 * namespaces held by a process that dies with this one, so even a crash leaves nothing. Needs root.
 */
import { mkdirSync, mkdtempSync, readlinkSync, rmSync } from 'node:fs'
import { networkInterfaces, tmpdir } from 'node:os'
import { join } from 'node:path'
import { until } from '../../until.ts'
import { cutLink, goodLink, type Link, Switch } from './switch.ts'

const diskMb = 768

/** Makes a command die with this process, however this process exits. */
export const dieWithParent = ['setpriv', '--pdeathsig', 'KILL']

/** Runs a command, and throws with its stderr if it fails. */
export function run(command: readonly string[]): string {
  const { exitCode, stdout, stderr } = Bun.spawnSync([...command])
  if (exitCode !== 0) throw new Error(`${command.join(' ')}: ${stderr.toString() || exitCode}`)
  return stdout.toString()
}

export class Machine {
  readonly index: number
  address: string
  /** The mount point of the machine's file system, as seen from inside. */
  readonly dir: string
  readonly #holder: Bun.Subprocess

  constructor(index: number, address: string, dir: string) {
    this.index = index
    this.address = address
    this.dir = dir
    mkdirSync(dir)
    const hold = ['unshare', '--net', '--mount', 'sleep', 'infinity']
    this.#holder = Bun.spawn([...dieWithParent, ...hold], {
      stdio: ['ignore', 'ignore', 'inherit'],
    })
  }

  get pid(): number {
    return this.#holder.pid
  }

  /** Wraps a command so that it runs inside the machine, with the same pid. */
  inside(command: readonly string[]): string[] {
    return [
      'nsenter',
      `--net=/proc/${this.pid}/ns/net`,
      `--mount=/proc/${this.pid}/ns/mnt`,
      ...command,
    ]
  }

  /** Translates a path inside the machine to one that this process can use. */
  outside(path: string): string {
    return `/proc/${this.pid}/root${path}`
  }

  async setUp(device: string): Promise<void> {
    const isUnshared = (kind: string) =>
      readlinkSync(`/proc/${this.pid}/ns/${kind}`) !== readlinkSync(`/proc/self/ns/${kind}`)
    await until(() => {
      if (this.#holder.exitCode === null) return isUnshared('net') && isUnshared('mnt')
      throw new Error('cannot create namespaces: run this as root')
    }, 'the machine has its namespaces')
    run(['ip', 'link', 'set', 'dev', device, 'netns', String(this.pid), 'name', 'eth0'])
    const image = `${this.dir}.ext4`
    const script = `set -e
      ${linkUp('eth0', this.index, this.address)}
      ip link set lo up
      truncate -s ${diskMb}M ${image}
      mkfs.ext4 -q -m 0 ${image}
      mount -o loop ${image} ${this.dir}
      rm ${image}`
    run(this.inside(['sh', '-c', script]))
  }

  /** Changes the address, as after an expired DHCP lease. The old address stays unused. */
  readdress(address: string): void {
    const change = `ip addr flush dev eth0 && ip addr add ${address}/24 dev eth0`
    run(this.inside(['sh', '-c', change]))
    this.address = address
  }

  /** Fills the disk completely, until `freeDisk`. */
  fillDisk(): void {
    // Both commands fail when the disk is full. The first is fast, and the second takes the rest.
    const script = `cd ${this.dir} || exit
      fallocate --length ${diskMb}M ballast
      cat /dev/zero >> ballast
      sync --file-system .`
    run(this.inside(['sh', '-c', script]))
  }

  freeDisk(): void {
    run(this.inside(['rm', '-f', `${this.dir}/ballast`]))
  }

  async stop(): Promise<void> {
    this.#holder.kill('SIGKILL')
    await this.#holder.exited
  }
}

function linkUp(device: string, port: number, address: string): string {
  const hardware = `02:00:00:00:00:${port.toString(16).padStart(2, '0')}`
  return `ip link set dev ${device} address ${hardware} mtu 9000 up
    ip addr add ${address}/24 dev ${device}`
}

/** Finds an address range that no local interface uses. Other runs may search concurrently. */
function freeNetwork(): string {
  const used = Object.values(networkInterfaces()).flatMap(list => list?.map(one => one.address))
  for (let i = 0; i < 254; i += 1) {
    const network = `10.231.${((process.pid + i) % 254) + 1}`
    if (!used.some(address => address?.startsWith(`${network}.`))) return network
  }
  throw new Error('all of 10.231.0.0/16 is in use')
}

export class Machines implements AsyncDisposable {
  readonly dir = mkdtempSync(join(tmpdir(), 'fnd-hosts-'))
  readonly all: Machine[] = []
  readonly network: Switch
  readonly #range: string
  /** This process is on port 0 of the switch, and each machine on the port of its index. */
  static readonly clients = 0

  private constructor(network: Switch, range: string) {
    this.network = network
    this.#range = range
  }

  /** Creates `count` machines, with capacity for `room` in total. */
  static async start(count: number, capacity: number, seed: number): Promise<Machines> {
    if (process.getuid?.() !== 0) throw new Error('machines are namespaces: run this as root')
    const prefix = `f${process.pid.toString(36)}x${nextNetwork++}p`
    const range = freeNetwork()
    const machines = new Machines(await Switch.start(prefix, capacity + 1, seed), range)
    run(['sh', '-c', `set -e\n${linkUp(`${prefix}0`, 0, machines.clientAddress)}`])
    for (let i = 0; i < count; i += 1) await machines.add()
    return machines
  }

  /** The address at which the machines reach this process. No injected fault cuts it. */
  get clientAddress(): string {
    return `${this.#range}.254`
  }

  async add(): Promise<Machine> {
    const index = this.all.length + 1
    const machine = new Machine(index, `${this.#range}.${index}`, join(this.dir, `m${index}`))
    this.all.push(machine)
    await machine.setUp(`${this.network.prefix}${index}`)
    return machine
  }

  link(from: Machine, to: Machine, link: Link): void {
    this.network.set(from.index, to.index, link)
  }

  /** Cuts all links between the two sides, in both directions. Clients still reach both sides. */
  partition(side: readonly Machine[], other: readonly Machine[]): void {
    for (const a of side) {
      for (const b of other) {
        this.link(a, b, cutLink)
        this.link(b, a, cutLink)
      }
    }
  }

  /** Applies `link` to all links between the machines. */
  setAllLinks(link: Link): void {
    for (const a of this.all) for (const b of this.all) if (a !== b) this.link(a, b, link)
  }

  heal(): void {
    this.setAllLinks(goodLink)
    for (const machine of this.all) machine.freeDisk()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.all.map(machine => machine.stop()))
    await this.network[Symbol.asyncDispose]()
    rmSync(this.dir, { recursive: true, force: true })
  }
}

let nextNetwork = 0
