/** The machines of one sequence: its nodes, their Docker daemons, and the operator's shell. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { bareEnv } from '../../cli/run-cli.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import type { Deploy } from './actions.ts'
import { Gate, type Start } from './gate.ts'
import { observe, type Seen } from './observe.ts'
import type { Setup } from './steps.ts'
import { composeFiles, image, programs, projectFiles } from './workloads.ts'

export interface Machine {
  fnd: Fnd
  /** The node's name, which is new after a replacement. */
  name: string
  peerAddress: string
  program: string
  readonly daemon: Daemon | undefined
}

export interface Result {
  readonly line: string
  readonly code: number
  readonly stdout: string
  readonly stderr: string
  readonly elapsedMs: number
}

const commandTimeoutMs = 120_000

export class Site implements AsyncDisposable {
  readonly setup: Setup
  readonly machines: Machine[] = []
  readonly ports: number[] = []
  readonly dir = mkdtempSync(join(tmpdir(), 'fnd-operator-'))
  /** The commands of the present step. */
  transcript: Result[] = []
  /** Databases that started while another ran. */
  readonly overlaps: string[] = []
  /** The position of the node that gets commands and requests. */
  entry = 0
  readonly #resources = new AsyncDisposableStack()
  #gate: Gate | undefined
  #nodeCount = 0

  constructor(setup: Setup) {
    this.setup = setup
    this.#resources.defer(() => rmSync(this.dir, { recursive: true, force: true }))
  }

  async start(program: string): Promise<void> {
    this.ports.push(await freePort(), await freePort())
    const daemons: Daemon[] = []
    while (this.setup.workload === 'compose' && daemons.length < this.setup.nodes) {
      daemons.push(this.#resources.use(await Daemon.start({ bridge: true })))
    }
    const files = Object.fromEntries(
      Object.entries(programs).map(([name, text]) => [`/${name}`, text]),
    )
    const command = ['CMD ["/start.sh"]']
    await Promise.all(
      daemons.map(one => makeServiceImage(one.docker, 'httpd', image, command, files)),
    )
    const gate = new Gate(daemons[0]?.gateway ?? '127.0.0.1', start => this.#noteOverlap(start))
    this.#gate = this.#resources.use(gate)
    for (let at = 0; at < this.setup.nodes; at++) await this.addNode(at, program, daemons[at])
  }

  get gate(): Gate {
    if (this.#gate === undefined) throw new Error('the site was not started')
    return this.#gate
  }

  machine(at = this.entry): Machine {
    const machine = this.machines[at]
    if (machine === undefined) throw new Error(`there is no node ${at}`)
    return machine
  }

  /** Starts a node with an empty data directory, which joins the others. */
  async addNode(at: number, program: string, daemon: Daemon | undefined): Promise<void> {
    const peers = this.machines.filter((_, other) => other !== at).map(one => one.peerAddress)
    const peerAddress = `127.0.0.1:${await freePort()}`
    const name = `n${++this.#nodeCount}`
    const fnd = new Fnd({
      FND_NAME: name,
      FND_SPARE_WORKERS: '0',
      FND_NETWORK_POOL_SIZE: '0',
      DOCKER_HOST: daemon?.host ?? 'none',
      ...(this.setup.nodes > 1 && { FND_PEER_LISTEN: peerAddress, FND_ADVERTISE: peerAddress }),
      ...(peers.length > 0 && { FND_JOIN: peers.join(',') }),
    })
    this.#resources.use(fnd)
    // Containers outlast a node that is killed, and would keep its directory in use.
    this.#resources.defer(() => this.powerOff(machine))
    const machine = { fnd, name, peerAddress, program, daemon }
    this.machines[at] = machine
    await fnd.start(program)
    if (this.machines.length === this.setup.nodes) await this.untilJoined()
  }

  async powerOff({ fnd, daemon }: Machine): Promise<void> {
    await fnd.stop('SIGKILL')
    if (daemon === undefined) return
    const containers = await daemon.docker.listContainers({ all: true })
    // A container that fnd was removing may be gone already.
    await Promise.allSettled(
      containers.map(({ Id }) => daemon.docker.getContainer(Id).remove({ force: true })),
    )
  }

  async untilJoined(): Promise<void> {
    for (const { fnd, name } of this.machines) {
      const hasLeader = async () => (await fnd.metric('fnd_raft_has_leader')) === 1
      await until(hasLeader, `${name} knows a leader`)
    }
  }

  look(): Seen[] {
    const dataDirs = this.machines.map(({ fnd }) => fnd.dataDir)
    return observe(this.gate.url, dataDirs)
  }

  #noteOverlap({ service }: Start): void {
    if (service !== 'db') return
    const running = this.look().filter(one => one.service === 'db')
    this.overlaps.push(...running.map(({ pid }) => `db started while its process ${pid} ran`))
  }

  /** Writes the deploy's files into a directory of that name, and returns its path. */
  checkOut(deploy: Deploy, name: string): string {
    const dir = join(this.dir, name)
    const filesOf = this.setup.workload === 'compose' ? composeFiles : projectFiles
    const files = filesOf(deploy, { gate: this.gate.url, ports: this.ports })
    rmSync(dir, { recursive: true, force: true })
    for (const [path, content] of Object.entries(files)) {
      mkdirSync(dirname(join(dir, path)), { recursive: true })
      writeFileSync(join(dir, path), content, { mode: path.includes('cgi-bin') ? 0o755 : 0o644 })
    }
    return dir
  }

  /** Starts a command, with the executable of the node that it goes to. */
  spawn(line: string, cwd = this.dir) {
    const { fnd, program } = this.machine()
    // Each daemon's import of the image has a digest of its own.
    const { daemon } = this.machine(0)
    const child = Bun.spawn([program, ...line.split(' ')], {
      cwd,
      env: { ...bareEnv({ server: fnd }), HOME: this.dir, DOCKER_HOST: daemon?.host ?? 'none' },
      stdin: 'ignore',
      stderr: 'pipe',
      timeout: commandTimeoutMs,
      killSignal: 'SIGKILL',
    })
    const { transcript } = this
    const startedMs = performance.now()
    const outputs = Promise.all([child.stdout.text(), child.stderr.text(), child.exited])
    const ended = outputs.then(([stdout, stderr, code]): Result => {
      const result = { line, code, stdout, stderr, elapsedMs: performance.now() - startedMs }
      transcript.push(result)
      return result
    })
    return { child, ended }
  }

  run(line: string): Promise<Result> {
    return this.spawn(line).ended
  }

  /** The number that `fnd versions shop` lists first, apart from an unfinished deploy. */
  async findNewestRelease(): Promise<number> {
    const { fnd } = this.machine()
    const [app] = (await fnd.api('GET', '/v2/apps?name=shop')).items
    const { items } = await fnd.api('GET', `/fnd/v1/apps/${app.id}/deploys`)
    const listed: { number: number; kind?: string }[] = items
    return listed.find(({ kind }) => kind !== 'unfinished')?.number ?? 0
  }

  describeTranscript(): string {
    const describe = ({ line, code, stdout, stderr, elapsedMs }: Result) =>
      `$ fnd ${line}\n${stderr}${stdout}(exit code ${code} after ${Math.round(elapsedMs)} ms)\n`
    return this.transcript.map(describe).join('')
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync()
  }
}
