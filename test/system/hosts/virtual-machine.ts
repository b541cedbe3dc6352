/**
 * A machine with a kernel of its own, in QEMU with one emulated processor. It reaches no network,
 * and is reached with ssh on a loopback port.
 */
import { join } from 'node:path'
import { $ } from 'bun'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { type Debian, installDebian } from '../service/debian.ts'
import { RootShell } from '../service/root-shell.ts'

const bootMs = 600_000

/** The argument is the installation. What is in `upper` already is added to it. */
const diskScript = `
  mkdir -p upper/root/.ssh work root
  ssh-keygen -q -t ed25519 -N '' -f key
  cp key.pub upper/root/.ssh/authorized_keys
  mount -t overlay overlay -o "lowerdir=$1,upperdir=upper,workdir=work" root
  rm -rf root/lib/systemd/system-generators root/etc/systemd/system/timers.target.wants
  echo node1 > root/etc/hostname
  echo '127.0.0.1 localhost node1' > root/etc/hosts
  : > root/etc/resolv.conf
  printf '[Match]\\nName=e*\\n[Network]\\nAddress=10.0.2.15/24\\n' \\
    > root/etc/systemd/network/e.network
  chroot root systemctl enable systemd-networkd
  mkfs.ext4 -q -d root disk 16G`

export class VirtualMachine extends RootShell implements AsyncDisposable {
  readonly #dir: string
  readonly #port: number
  readonly #qemu: Bun.Subprocess

  /** Keeps its disk in `dir`. /root gets the `files`, under the names that are their keys. */
  static async boot(
    system: Debian,
    dir: string,
    files: Readonly<Record<string, string>>,
  ): Promise<VirtualMachine> {
    const base = await installDebian(system)
    for (const [name, source] of Object.entries(files))
      await $`install -D ${source} ${join(dir, 'upper/root', name)}`
    await $`unshare --mount sh -ec ${diskScript} sh ${base}`.cwd(dir).quiet()
    const machine = new VirtualMachine(base, dir, await freePort())
    try {
      await until(() => machine.#isUp(), 'the machine has booted', bootMs)
    } catch (cause) {
      await machine[Symbol.asyncDispose]()
      const log = await $`tail -n 30 ${dir}/console`.nothrow().text()
      throw new Error(`the machine did not boot: ${log}`, { cause })
    }
    return machine
  }

  private constructor(base: string, dir: string, port: number) {
    super()
    this.#dir = dir
    this.#port = port
    const options = {
      // On some virtual hosts, KVM opens and then halts the guest, so QEMU would not fall back.
      machine: 'q35,accel=tcg',
      // The oldest processor that fnd supports.
      cpu: 'Nehalem',
      smp: '1',
      m: '3G',
      display: 'none',
      serial: 'file:console',
      kernel: join(base, 'vmlinuz'),
      initrd: join(base, 'initrd.img'),
      append: 'root=/dev/vda rw console=ttyS0 mitigations=off',
      drive: 'file=disk,format=raw,if=virtio,cache=unsafe',
      nic: `user,model=virtio-net-pci,restrict=on,hostfwd=tcp:127.0.0.1:${port}-:22`,
      device: 'virtio-rng-pci',
    }
    const flags = Object.entries(options).flatMap(([name, value]) => [`-${name}`, value])
    const qemu = ['setpriv', '--pdeathsig', 'KILL', 'qemu-system-x86_64', ...flags]
    this.#qemu = Bun.spawn(qemu, { cwd: dir })
  }

  async #isUp(): Promise<boolean> {
    if (this.#qemu.exitCode !== null) throw new Error('QEMU exited')
    const { text } = await this.attempt('systemctl is-system-running --wait')
    return /^(running|degraded)$/.test(text)
  }

  protected enter(command: readonly string[]): string[] {
    const options = {
      Port: this.#port,
      IdentityFile: join(this.#dir, 'key'),
      IdentityAgent: 'none',
      UserKnownHostsFile: join(this.#dir, 'known_hosts'),
      StrictHostKeyChecking: 'accept-new',
      BatchMode: 'yes',
      ConnectTimeout: 30,
      // An emulated login takes seconds, so all commands share one.
      ControlMaster: 'auto',
      ControlPath: join(this.#dir, 'ssh'),
      ControlPersist: 'yes',
    }
    const flags = Object.entries(options).map(pair => `-o${pair.join('=')}`)
    const quoted = command.map(word => `'${word.replaceAll("'", "'\\''")}'`)
    return ['ssh', '-F', 'none', ...flags, 'root@127.0.0.1', ...quoted]
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#qemu.kill('SIGKILL')
    await this.#qemu.exited
  }
}
