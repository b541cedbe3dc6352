/**
 * Docker daemons for tests. Each test file starts its own, with a private containerd, images,
 * containers and networks, and removes all of it afterwards. Needs root and Debian's docker.io.
 * Leftovers of earlier test runs are removed before a daemon starts (`leftovers.ts`).
 */
import { spawnSync } from 'node:child_process'
import {
  chmodSync,
  closeSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Subprocess } from 'bun'
import Docker from 'dockerode'
import { freePort } from '../../launcher.ts'
import type { MemoryLimit } from '../../memory-limit.ts'
import { until } from '../../until.ts'
import { makeCerts } from './certs.ts'
import {
  bridgePrefix,
  dirPrefix,
  killContainers,
  ownerFile,
  ownerText,
  programsOf,
  removeDaemonDir,
  removeLeftovers,
} from './leftovers.ts'

export interface DaemonOptions {
  /** Adds a bridge network. Without one, containers use network `none` or `host`. */
  readonly bridge?: boolean
  /** Also listens on loopback TCP, for clients with a certificate from `certDir`. */
  readonly tls?: boolean
  /** The size of the file system for images and containers. */
  readonly diskMb?: number
  /** `userns-remap`: container users map to different users on the host. */
  readonly isRemapped?: boolean
  /** Binds the daemon and its containers. */
  readonly memoryLimit?: MemoryLimit
  /** A directory with another `dockerd` and `containerd` than the machine's. */
  readonly programDir?: string
  /** For its daemon.json. */
  readonly settings?: object
  /** Containers outlive the daemon. */
  readonly liveRestore?: boolean
}

/**
 * Under `bun test`, a daemon keeps its data in memory and collects garbage less often, which saves
 * a quarter of its CPU time. Benchmarks get an ordinary daemon.
 */
const isTuned = process.env.NODE_ENV === 'test'
const startTimeoutMs = 60_000
const stopTimeoutMs = 20_000
/** sun_path holds 107 bytes; containerd's own socket is the longest below a daemon's directory. */
const dirBytesMax = 107 - '/exec/containerd/containerd.sock.ttrpc'.length

export class Daemon implements AsyncDisposable {
  /** A short path that holds all of the daemon's files. */
  readonly dir: string
  /** `unix://…`, for DOCKER_HOST. */
  readonly host: string
  readonly socketPath: string
  /** A client of the unix socket. */
  readonly docker: Docker
  /** `tcp://127.0.0.1:…`, with `tls`. */
  readonly tcpHost: string | undefined
  /** ca.pem, cert.pem and key.pem for DOCKER_CERT_PATH, with `tls`. */
  readonly certDir: string
  /** The host's address on the daemon's bridge; containers reach the host by it. */
  readonly gateway: string | undefined
  readonly #arguments: readonly string[]
  #process: Subprocess | undefined

  private constructor(dir: string, options: DaemonOptions, tcpPort: number | undefined) {
    this.dir = dir
    this.socketPath = join(dir, 'docker.sock')
    this.host = `unix://${this.socketPath}`
    this.docker = new Docker({ socketPath: this.socketPath })
    this.certDir = join(dir, 'certs')
    const bridge = options.bridge === true ? addBridge() : undefined
    this.gateway = bridge?.gateway
    this.tcpHost = tcpPort === undefined ? undefined : `tcp://127.0.0.1:${tcpPort}`
    const owner = ownerText(bridge === undefined ? {} : { bridge: bridge.name })
    writeFileSync(join(dir, ownerFile), owner)
    const settings = { ...JSON.parse(process.env.FND_TEST_DAEMON ?? '{}'), ...options.settings }
    writeFileSync(join(dir, 'daemon.json'), JSON.stringify(settings))
    mkdirSync(join(dir, 'data'))
    if (isTuned || options.diskMb !== undefined) {
      const size = `size=${options.diskMb ?? 2048}m`
      runOrThrow('mount', '-t', 'tmpfs', '-o', size, 'fnd-test', join(dir, 'data'))
    }
    const { memoryLimit } = options
    const dockerd = memoryLimit
      ? [memoryLimit.wrap('dockerd'), `--cgroup-parent=${memoryLimit.parent}`]
      : ['dockerd']
    this.#arguments = [
      ...(options.programDir ? ['env', `PATH=${options.programDir}:${environment.PATH}`] : []),
      ...(options.isRemapped === true ? remappedDockerd(dir) : dockerd),
      ...['--host', this.host, '--config-file', join(dir, 'daemon.json')],
      ...['--data-root', join(dir, 'data'), '--exec-root', join(dir, 'exec')],
      ...['--pidfile', join(dir, 'pid'), '--iptables=false', '--ip6tables=false'],
      ...(bridge === undefined
        ? ['--bridge=none']
        : [`--bridge=${bridge.name}`, `--fixed-cidr=${bridge.subnet}`]),
      ...(options.liveRestore === true ? ['--live-restore'] : []),
      ...(this.tcpHost === undefined ? [] : this.#tlsArguments(this.tcpHost)),
    ]
  }

  /** Resolves when the daemon responds. Otherwise throws with the tail of its log. */
  static async start(options: DaemonOptions = {}): Promise<Daemon> {
    checkMachine()
    removeLeftovers()
    const dir = mkdtempSync(join(tmpdir(), dirPrefix))
    if (dir.length > dirBytesMax) throw new Error(`TMPDIR is too long for socket paths: ${dir}`)
    const daemon = new Daemon(dir, options, options.tls === true ? await freePort() : undefined)
    try {
      await daemon.start()
    } catch (cause) {
      await daemon.stop()
      throw cause
    }
    return daemon
  }

  get pid(): number {
    if (this.#process === undefined) throw new Error('the daemon is not running')
    return this.#process.pid
  }

  /** The sorted ids of the running containers of apps, without the holders of their networks. */
  async appContainerIds(): Promise<string[]> {
    const listed = await this.docker.listContainers({ filters: { label: ['fnd.io/fn-id'] } })
    return listed.map(({ Id }) => Id).sort()
  }

  containersOf(fnId: string): Promise<Docker.ContainerInfo[]> {
    return this.docker.listContainers({ filters: { label: [`fnd.io/fn-id=${fnId}`] } })
  }

  /** Runs a shell in a container, and returns its stdout and stderr. */
  async shell(container: string, script: string): Promise<string> {
    const run = await this.docker.getContainer(container).exec({
      Cmd: ['/bin/sh', '-c', script],
      AttachStdout: true,
      AttachStderr: true,
      Tty: true,
    })
    let text = ''
    for await (const chunk of await run.start({ Tty: true })) text += String(chunk)
    return text
  }

  /** The daemon's own log so far. */
  log(): string {
    return readFileSync(join(this.dir, 'log'), 'utf8')
  }

  /** Starts the daemon again after `terminate` or `kill`, with its previous data. */
  async start(): Promise<void> {
    const log = openSync(join(this.dir, 'log'), 'a')
    // The daemon dies with the test, even when the test is killed.
    const child = Bun.spawn(['setpriv', '--pdeathsig', 'SIGTERM', ...this.#arguments], {
      stdin: 'ignore',
      stdout: log,
      stderr: log,
      env: { ...environment, ...(isTuned && { GOGC: '800' }) },
    })
    closeSync(log)
    this.#process = child
    const deadlineMs = performance.now() + startTimeoutMs
    for (;;) {
      const isUp = await this.docker.ping().then(
        () => true,
        () => false,
      )
      if (isUp) return
      if (child.exitCode !== null || performance.now() > deadlineMs) {
        throw new Error(`dockerd failed to start:\n${this.log().slice(-3000)}`)
      }
      await Bun.sleep(20)
    }
  }

  /** Stops the daemon gracefully, like a package upgrade. Its containers stop first, or live on. */
  async terminate(): Promise<void> {
    await this.#signalAndWait('SIGTERM')
  }

  /** Kills the daemon; its containers keep running. */
  async kill(): Promise<void> {
    await this.#signalAndWait('SIGKILL')
  }

  async restart(): Promise<void> {
    await this.terminate()
    await this.start()
  }

  /** Makes the daemon accept connections but never respond, until `thaw`. */
  freeze(): void {
    process.kill(this.pid, 'SIGSTOP')
    // Threads that run on another processor stop a little later.
    while (!isStopped(this.pid)) Bun.sleepSync(1)
  }

  thaw(): void {
    process.kill(this.pid, 'SIGCONT')
  }

  /** Stops the daemon and removes its containers, images, mounts, networks and processes. */
  async stop(): Promise<void> {
    if (this.#process !== undefined) {
      this.thaw()
      killContainers(this.dir)
      await this.#signalAndWait('SIGTERM')
    }
    removeDaemonDir(this.dir)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  async #signalAndWait(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const child = this.#process
    if (child === undefined) return
    child.kill(signal)
    const timer = setTimeout(() => child.kill('SIGKILL'), stopTimeoutMs)
    await child.exited
    clearTimeout(timer)
    this.#process = undefined
    // A new daemon would adopt a dying or unreaped containerd, and wait for it forever.
    await until(() => programsOf(this.dir, 'containerd').length === 0)
    rmSync(join(this.dir, 'exec/containerd/containerd.pid'), { force: true })
  }

  #tlsArguments(host: string): string[] {
    makeCerts(this.certDir, ['127.0.0.1', 'localhost'])
    const file = (name: string) => join(this.certDir, name)
    return [
      ...['--host', host, '--tlsverify', '--tlscacert', file('ca.pem')],
      ...['--tlscert', file('server-cert.pem'), '--tlskey', file('server-key.pem')],
    ]
  }
}

/** Runs in its own mount namespace, so that the machine's /etc/subuid stays unchanged. */
function remappedDockerd(dir: string): string[] {
  chmodSync(dir, 0o711)
  const ranges = join(dir, 'subids')
  writeFileSync(ranges, 'daemon:3000000:65536\n')
  const script = 'mount --bind "$0" /etc/subuid && mount --bind "$0" /etc/subgid && exec "$@"'
  return ['unshare', '--mount', 'sh', '-c', script, ranges, 'dockerd', '--userns-remap=daemon']
}

function isStopped(pid: number): boolean {
  const tasks = readdirSync(`/proc/${pid}/task`)
  return tasks.every(task => {
    const stat = readFileSync(`/proc/${pid}/task/${task}/stat`, 'utf8')
    return /^ T/.test(stat.slice(stat.lastIndexOf(')') + 1))
  })
}

/** Debian installs daemons in directories that a user's PATH may lack. */
const environment = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin:/sbin` }

function checkMachine(): void {
  if (process.getuid?.() !== 0) throw new Error('a Docker daemon needs root')
  const programs = ['dockerd', 'containerd', 'runc', 'setpriv', 'ip', 'openssl', 'docker-init']
  const missing = programs.filter(name => Bun.which(name, { PATH: environment.PATH }) === null)
  if (missing.length > 0) {
    throw new Error(
      `missing: ${missing.join(', ')}. Install docker.io, iproute2 and openssl (see .ci/run).`,
    )
  }
}

function runOrThrow(...command: readonly string[]): void {
  const [program = '', ...rest] = command
  const { status, stderr } = spawnSync(program, rest, { encoding: 'utf8', env: environment })
  if (status !== 0) throw new Error(`${command.join(' ')}: ${stderr}`)
}

interface Bridge {
  readonly name: string
  readonly gateway: string
  readonly subnet: string
}

/** Link names are unique on a host, so adding one reserves its number and its subnet. */
function addBridge(): Bridge {
  for (let number = 0; number < 250; number += 1) {
    const name = `${bridgePrefix}${number}`
    // Like docker0, it gets a MAC address of its own. Otherwise it uses that of a container's link,
    // and when that container goes, the others send their responses to an address that is gone.
    const mac = `02:00:0a:d5:${number.toString(16).padStart(2, '0')}:01`
    const added = spawnSync('ip', ['link', 'add', 'name', name, 'address', mac, 'type', 'bridge'], {
      encoding: 'utf8',
      env: environment,
    })
    if (added.status !== 0) {
      if (added.stderr.includes('File exists')) continue
      throw new Error(`cannot add a bridge: ${added.stderr}`)
    }
    const gateway = `10.213.${number}.1`
    runOrThrow('ip', 'addr', 'add', `${gateway}/24`, 'dev', name)
    runOrThrow('ip', 'link', 'set', name, 'up')
    return { name, gateway, subnet: `10.213.${number}.0/24` }
  }
  throw new Error('all bridge numbers are in use')
}
