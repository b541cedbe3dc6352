/**
 * A fresh Debian machine with a real systemd as pid 1 and no route to the outside. Needs root,
 * systemd-nspawn and debootstrap. The first use installs Debian into /var/cache/fnd-tests, which
 * takes a few minutes; every machine is an overlay on that installation.
 */

import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { $ } from 'bun'
import { until } from '../../until.ts'
import { type ServiceImageName, serviceImageOf } from '../docker/service-images.ts'
import { inRunnerNetwork } from '../runner-network.ts'
import { type Debian, debian12, installDebian } from './debian.ts'
import { RootShell } from './root-shell.ts'

/** For the hook or test that boots the first machine. */
export const firstBootMs = 480_000

/** This process's cgroup in every mounted hierarchy. */
function ownCgroups(): string[] {
  const lines = readFileSync('/proc/self/cgroup', 'utf8').trim().split('\n')
  const unified = lines.length === 1 ? '' : 'unified'
  return lines
    .map(line => line.split(':'))
    .map(([, controllers = '', path = '']) =>
      join('/sys/fs/cgroup', controllers.replace('name=', '') || unified, path),
    )
    .filter(path => existsSync(path))
}

function limitMemory(cgroups: readonly string[], memoryMb: number): void {
  const [group = ''] =
    cgroups.length === 1 ? cgroups : cgroups.filter(one => /\/memory\//.test(one))
  mkdirSync(group, { recursive: true })
  const file = cgroups.length === 1 ? 'memory.max' : 'memory.limit_in_bytes'
  writeFileSync(join(group, file), `${memoryMb}M`)
}

/** Machines would otherwise share one cgroup tree, and stop each other's units. */
const bootScript = `
  for group in $CGROUPS; do
    mkdir -p "$group"
    case $group in */cpuset/*)
      for file in cpuset.cpus cpuset.mems; do cat "$group/../$file" > "$group/$file"; done
    esac
    echo $$ > "$group/cgroup.procs"
  done
  # The overlay of an earlier boot has marked its work directory as not reusable.
  rm -rf work
  mkdir -p upper work root docker containerd containers
  mount -t overlay overlay -o "lowerdir=$BASE,upperdir=upper,workdir=work,volatile" root
  # Every daemon-reload would run a dozen generators, and Debian's timers could fire during a test.
  rm -rf root/lib/systemd/system-generators root/etc/systemd/system/timers.target.wants
  echo "$NAME" > root/etc/hostname
  echo "127.0.0.1 localhost $NAME" > root/etc/hosts
  if [ -n "$HAS_DATA_DISK" ]; then
    [ -e disk.img ] || { truncate -s 20G disk.img; mkfs.ext4 -q disk.img; mkdir disk; }
    # The kernel releases the device of an earlier boot in the background.
    while [ -n "$(losetup -j disk.img)" ]; do sleep 0.1; done
    mount -o loop,noinit_itable disk.img disk
    mkdir -p disk/fnd
    MORE="$MORE --bind=$PWD/disk/fnd:/var/lib/fnd"
  fi
  # Nothing reads the console, so systemd would block once its status lines have filled it.
  exec systemd-nspawn --quiet --boot --directory root --machine "$NAME" --private-network \\
    --register=no --keep-unit --capability=all --console=passive --resolv-conf=off \\
    --link-journal=no $MORE --system-call-filter='@keyring bpf pidfd_getfd' systemd.show_status=no`

export interface MachineOptions {
  readonly system?: Debian
  readonly memoryMb?: number
  /** Keeps the daemon's files outside the overlay, where it would copy each container's image. */
  readonly hasDockerDisk?: boolean
  /** A directory of the host that becomes /var/lib/fnd. */
  readonly dataDir?: string
  /** Gives fnd's data a file system of its own, which loses its unflushed writes in `cutPower`. */
  readonly hasDataDisk?: boolean
}

export class Machine extends RootShell implements AsyncDisposable {
  readonly #dir = mkdtempSync(join(tmpdir(), 'fnd-machine-'))
  readonly #cgroups = ownCgroups().map(group => join(group, basename(this.#dir)))
  readonly #name: string
  readonly #options: MachineOptions
  readonly #base: string
  #nspawn: Bun.Subprocess
  /** The pid of the machine's systemd, as this process sees it. */
  #init = ''

  static async boot(name = 'node1', options: MachineOptions = {}): Promise<Machine> {
    if (Bun.which('systemd-nspawn') === null)
      throw new Error('systemd-nspawn is missing: install systemd-container')
    const system = await installDebian(options.system ?? debian12, inRunnerNetwork)
    const machine = new Machine(name, system, options)
    try {
      await machine.#booted()
    } catch (cause) {
      const log = readFileSync(join(machine.#dir, 'log'), 'utf8')
      await machine[Symbol.asyncDispose]()
      throw new Error(`the machine did not boot: ${log}`, { cause })
    }
    return machine
  }

  private constructor(name: string, base: string, options: MachineOptions) {
    super()
    this.#base = base
    this.#name = name
    this.#options = options
    this.#nspawn = this.#powerOn()
  }

  #powerOn(): Bun.Subprocess {
    const { memoryMb, hasDockerDisk, hasDataDisk, dataDir } = this.#options
    if (memoryMb !== undefined) limitMemory(this.#cgroups, memoryMb)
    const binds = ['docker', 'containerd', 'containers'].map(
      dir => `--bind=${this.#dir}/${dir}:/var/lib/${dir}`,
    )
    const log = Bun.file(join(this.#dir, 'log'))
    return Bun.spawn(['unshare', '--mount', 'sh', '-ec', bootScript], {
      cwd: this.#dir,
      env: {
        PATH: process.env.PATH,
        BASE: this.#base,
        NAME: this.#name,
        CGROUPS: this.#cgroups.join(' '),
        MORE: [...(hasDockerDisk ? binds : []), dataDir && `--bind=${dataDir}:/var/lib/fnd`].join(
          ' ',
        ),
        HAS_DATA_DISK: hasDataDisk ? 'yes' : '',
      },
      stdio: ['ignore', log, log],
    })
  }

  /** Shuts the machine down in order, and boots it again. */
  async reboot(): Promise<void> {
    // A shutdown briefly stops every process. nsenter then stops itself, misses the SIGCONT because
    // it is outside the machine, and keeps the machine from exiting by not reaping its child.
    using _resuming = setInterval(() => {
      for (const command of this.commands) command.kill('SIGCONT')
    }, 200)
    await this.attempt('systemctl poweroff')
    await this.#nspawn.exited
    await this.bootAgain()
  }

  /** Needs `hasDataDisk`. Unplug the machine first, or its peers see their connections close. */
  async cutPower(): Promise<void> {
    await $`xfs_io -x -c shutdown /proc/${this.#init}/root/var/lib/fnd`
    await this.#kill()
  }

  async bootAgain(): Promise<void> {
    this.#init = ''
    await this.#removeCgroups()
    this.#nspawn = this.#powerOn()
    await this.#booted()
  }

  async #removeCgroups(): Promise<void> {
    await $`find ${this.#cgroups} -depth -type d -delete`.quiet().nothrow()
  }

  /** Returns `''` while systemd does not run. */
  #findInit(): string {
    const found = Bun.spawnSync(['pgrep', '-P', String(this.#nspawn.pid), '-x', 'systemd'])
    return found.stdout.toString().trim()
  }

  async #booted(): Promise<void> {
    const isUp = async (): Promise<boolean> => {
      if (this.#nspawn.exitCode !== null) throw new Error('systemd-nspawn exited')
      this.#init ||= this.#findInit()
      const { text } = await this.attempt('systemctl is-system-running --wait')
      return /^(running|degraded)$/.test(text)
    }
    await until(isUp, 'the machine has booted', 90_000)
    // With cgroup v1, nspawn mounts the machine's own groups read-only; a real machine can write.
    await this.run(`awk '$3 == "cgroup" { print $2 }' /proc/mounts |
        xargs -r -n 1 mount -o remount,bind,rw`)
  }

  protected enter(command: readonly string[]): string[] {
    return ['nsenter', '-t', this.#init, '-a', ...command]
  }

  /** Copies a file of this machine to `path`, which is relative to /root. */
  async put(source: string, path = basename(source)): Promise<void> {
    await $`cp ${source} ${this.pathOf(path)}`
  }

  /** Where this process finds `path`, which is relative to the machine's /root. */
  pathOf(path: string): string {
    return join('/proc', this.#init, 'root/root', path)
  }

  /** Gives the machine's Docker a stand-in for a public image. */
  async importImage(base: ServiceImageName, name: string): Promise<void> {
    const { changes, tar } = serviceImageOf(base)
    const flags = changes.map(change => `-c '${change}'`).join(' ')
    await this.run(`docker import ${flags} - ${name}`, new Blob([await buffer(tar)]))
  }

  /** Connects two machines with a virtual cable: this one is 10.0.0.1, the other 10.0.0.2. */
  async connect(other: Machine): Promise<void> {
    await $`ip link add eth0 netns ${this.#init} type veth peer name eth0 netns ${other.#init}`
    await this.run('ip address add 10.0.0.1/24 dev eth0; ip link set eth0 up')
    await other.run('ip address add 10.0.0.2/24 dev eth0; ip link set eth0 up')
  }

  /** Makes this machine 10.0.0.1 and the switch of the others, which get the next addresses. */
  async connectAll(others: readonly Machine[]): Promise<void> {
    // Without its own MAC address, a bridge uses that of a link, and loses it with that machine.
    await this.run('ip link add lan address 02:00:0a:00:00:01 up type bridge')
    await this.run('ip address add 10.0.0.1/24 dev lan')
    for (const [at, other] of others.entries()) {
      await $`ip link add eth${at} netns ${this.#init} type veth peer name lan netns ${other.#init}`
      await this.run(`ip link set eth${at} up master lan`)
      await other.run(`ip address add 10.0.0.${at + 2}/24 dev lan; ip link set lan up`)
    }
  }

  /** Connects the machine to a bridge in this process's network, by a cable with this name. */
  async plugInto(bridge: string, cable: string, address: string): Promise<void> {
    await $`ip link add ${cable} up master ${bridge} type veth peer name lan netns ${this.#init}`
    // Its peers remember the MAC address of an earlier boot.
    const mac = ['02:00', ...address.split('.').map(part => Number(part).toString(16))].join(':')
    await this.run(`ip address add ${address}/24 dev lan; ip link set lan address ${mac} up`)
  }

  /** Runs a program that the machine lacks in its network. */
  runInNetwork(...command: string[]): Promise<string> {
    return $`nsenter -t ${this.#init} -n ${command}`.text()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#kill()
    await this.#removeCgroups()
    rmSync(this.#dir, { recursive: true, force: true })
  }

  async #kill(): Promise<void> {
    const init = this.#findInit()
    // The kernel kills all processes of a pid namespace when its first process exits.
    if (init === '') this.#nspawn.kill('SIGKILL')
    else process.kill(Number(init), 'SIGKILL')
    // With cgroup v1, a container that is frozen for a snapshot dies only when it thaws.
    const thaw = ['-exec', 'sh', '-c', 'echo THAWED > "$0"', '{}', ';']
    await $`find ${this.#cgroups} -name freezer.state ${thaw}`.quiet().nothrow()
    await this.#nspawn.exited
  }
}
