/**
 * Simulates the control plane for one seed. Its code is asynchronous, but waits only for simulated
 * timers and messages. All promise reactions run after each event, so their order is fixed too.
 */
import { drainMicrotasks } from 'bun:jsc'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { assert, ignoreOperational } from '../../../src/base/errors.ts'
import { onFault } from '../../../src/base/faults.ts'
import { makeKeyPair } from '../../../src/cluster/join/certificates.ts'
import { ownerOf } from '../../../src/keys/reseal.ts'
import { floor } from '../../../src/model/floor.ts'
import { givenCountsOf } from '../../../src/model/services/process-types.ts'
import type { NodeId } from '../../../src/raft/core/types.ts'
import type { Machines } from '../../../src/store/machine.ts'
import { ownCommandVersion } from '../../../src/store/state/codec.ts'
import { anApp } from '../../store/sample.ts'
import type { Process } from '../clock.ts'
import { Cluster } from '../cluster.ts'
import { Nemesis } from '../nemesis.ts'
import type { SimNode } from '../node.ts'
import type { SimOptions } from '../options.ts'
import type { Prng } from '../prng.ts'
import { parentDir } from '../state-db-machine.ts'
import { World } from '../world.ts'
import { ControlClients, plaintext, serviceApp, serviceIds } from './clients.ts'
import { announcedBy, type Host } from './host.ts'
import { Oracle } from './oracle.ts'
import { type ControlWorld, openPlane, type Plane } from './plane.ts'
import { SimVolumes } from './volumes.ts'
import { SimWorkers } from './workers.ts'

type ClientRequest = (plane: Plane) => Promise<unknown>

const convergeMsMax = 180_000

export class ControlSimulation implements ControlWorld, Disposable {
  readonly world: World
  readonly cluster: Cluster
  readonly oracle: Oracle
  readonly workers: SimWorkers
  readonly volumes: SimVolumes
  readonly planes = new Map<NodeId, Plane>()
  readonly hosts = new Map<NodeId, Host>()
  readonly caKey = makeKeyPair().privateKey
  readonly #dir = mkdtempSync(join(parentDir, 'fnd-sim-'))
  readonly #resources = new DisposableStack()
  readonly #prng: Prng
  /** The processes of the requests that have no response yet. */
  readonly #open = new Set<{ readonly process: Process }>()
  #transferMeanMs: number
  #isHealed = false

  constructor(seed: number, options: SimOptions, isVerbose: boolean) {
    this.world = new World(seed, isVerbose)
    this.world.line(JSON.stringify(options))
    this.#prng = this.world.prng.fork()
    this.#transferMeanMs = this.#prng.pick([50, 2000, 5000])
    this.cluster = this.#resources.use(new Cluster(this.world, options))
    this.cluster.attach = (node, machines) => this.#attach(node, machines)
    this.oracle = this.#resources.use(new Oracle(this.cluster, this.hosts))
    this.workers = new SimWorkers(this.cluster)
    this.volumes = new SimVolumes(this.cluster)
    this.#resources.use(onFault(this.#onBug))
    process.on('unhandledRejection', this.#onBug)
  }

  [Symbol.dispose](): void {
    drainMicrotasks()
    process.off('unhandledRejection', this.#onBug)
    this.#resources.dispose()
    rmSync(this.#dir, { recursive: true, force: true })
  }

  describe(): string {
    return `${this.cluster.describe()}\n${JSON.stringify(this.oracle.state.nodes())}`
  }

  transferMs(): number {
    return this.#prng.exponential(this.#transferMeanMs)
  }

  onResponse(method: string, caller: NodeId, responder: NodeId): void {
    if (method !== 'processes.report') return
    this.workers.onReport(caller)
    this.workers.onReport(responder)
  }

  run(): void {
    this.#found()
    const nemesis = new Nemesis(this.cluster, {
      isHealing: false,
      isIdle: false,
      obstacle: undefined,
    })
    this.#startLoad()
    this.#runFor(this.cluster.options.faultsMs)
    nemesis.isOver = true
    this.#cutOffVolume()
    this.#heal()
    this.#await(() => this.#divergence())
    this.#verifyKeys()
  }

  readonly #onBug = (cause: unknown): void => {
    this.world.violation ??= cause as Error
  }

  #attach(node: SimNode, machines: Machines): Disposable {
    const host = this.hosts.get(node.id)
    assert(host !== undefined, 'every node has a host')
    this.planes.set(node.id, openPlane(this, node, host, machines))
    const end = (): void => {
      // No code of this process may run once its database is closed.
      drainMicrotasks()
      this.planes.delete(node.id)
      this.workers.onExit(node.id)
    }
    return { [Symbol.dispose]: end }
  }

  #found(): void {
    const { state } = this.oracle
    const commandVersion = this.#prng.between(floor.commandVersion, ownCommandVersion)
    while (this.hosts.size < this.cluster.options.firstNodes) {
      const id = this.#addNode(commandVersion)
      this.#await(() => (state.node(id) ? undefined : `node ${id} has not joined`))
    }
    const app = anApp(serviceApp)
    this.#repeatUntil(
      () => state.app(app.id) !== undefined,
      plane => plane.state.propose({ type: 'app.create', app }),
    )
  }

  #addNode(commandVersion: number): NodeId {
    const id = this.hosts.size + 1
    const dataDir = join(this.#dir, `${id}`)
    mkdirSync(dataDir)
    writeFileSync(join(dataDir, 'admin.token'), 'f'.repeat(64), { mode: 0o600 })
    writeFileSync(join(dataDir, 'secrets.key'), Buffer.alloc(32, 1).toString('base64'))
    const skewMs = this.#prng.between(-5000, 5000)
    const host = { dataDir, files: new Set<string>(), skewMs, commandVersion }
    this.hosts.set(id, host)
    this.cluster.add()
    const command = { type: 'node.join', id, atMs: 1, ...announcedBy(id, host) } as const
    // As in a real join, the leader proposes the row.
    this.#repeatUntil(
      () => this.oracle.state.nextNodeId() > id,
      plane => plane.state.propose(command),
      () => this.planes.get(this.cluster.leader?.id ?? 0),
    )
    return id
  }

  #startLoad(): void {
    const clients = new ControlClients(this)
    const requests: readonly (readonly [meanMs: number, ClientRequest])[] = [
      [400, plane => clients.sendSample(plane)],
      [500, plane => clients.setSecret(plane)],
      [2000, plane => clients.deploy(plane)],
      [2500, plane => clients.changeSetting(plane)],
      [2500, plane => this.volumes.act(plane.volumes, plane.state)],
      [6000, plane => clients.rotateSecretsKey(plane)],
      [10_000, plane => clients.rotateAdminToken(plane)],
      [10_000, plane => clients.drainOrUndrain(plane)],
      [20_000, plane => plane.members.transfer(undefined)],
    ]
    for (const [meanMs, request] of requests) this.#every(meanMs, () => this.#send(request))
    this.#every(4000, () => this.#upgradeOne())
    this.#every(15_000, () => this.#addOrRemoveNode())
  }

  #upgradeOne(): boolean {
    const older = [...this.hosts].filter(([, host]) => host.commandVersion < ownCommandVersion)
    const [id = 0, host] = this.#prng.pick(older) ?? []
    if (host === undefined) return false
    this.cluster.nodes.get(id)?.crash('kill')
    host.commandVersion = ownCommandVersion
    this.world.count('control: node upgraded')
    return true
  }

  #addOrRemoveNode(): void {
    const { state } = this.oracle
    if (state.nextNodeId() <= this.hosts.size) return
    const staying = state.nodes().filter(row => row.state !== 'leaving')
    const id = this.#prng.pick(staying)?.id ?? 0
    if (staying.length <= 3) this.#addNode(ownCommandVersion)
    else this.#send(({ members }) => members.remove(id, false))
  }

  #every(meanMs: number, run: () => void): void {
    this.world.after(this.#prng.exponential(meanMs), () => {
      if (this.#isHealed) return
      run()
      this.#every(meanMs, run)
    })
  }

  #repeatUntil(
    isDone: () => boolean,
    request: ClientRequest,
    through?: () => Plane | undefined,
  ): void {
    if (isDone()) return
    this.#send(request, through)
    this.world.after(1000, () => this.#repeatUntil(isDone, request, through))
  }

  #send(request: ClientRequest, through = () => this.#prng.pick([...this.planes.values()])): void {
    const plane = through()
    plane?.process.dispatch(() => {
      const open = { process: plane.process }
      this.#open.add(open)
      request(plane)
        .catch(ignoreOperational)
        .then(() => this.#open.delete(open), this.#onBug)
    })
  }

  #runFor(ms: number): void {
    const { world, cluster, oracle } = this
    const afterEvent = (): void => {
      drainMicrotasks()
      if (world.violation !== undefined) throw world.violation
      oracle.check()
    }
    for (const endMs = world.nowMs + ms; world.nowMs < endMs;) {
      afterEvent()
      world.runUntil(world.nowMs + 500, afterEvent)
      for (const node of cluster.up) {
        const isRemoved = node.id < oracle.state.nextNodeId() && !oracle.state.node(node.id)
        const isVoter = cluster.checker.confState?.voters.includes(node.id)
        if (isRemoved && !isVoter && cluster.isConfKnown) node.vanish()
      }
    }
  }

  #await(findObstacle: () => string | undefined): void {
    const untilMs = this.world.nowMs + convergeMsMax
    for (let obstacle = findObstacle(); obstacle !== undefined; obstacle = findObstacle()) {
      if (this.world.nowMs > untilMs) this.world.fail(`never came to rest: ${obstacle}`)
      this.#runFor(500)
    }
  }

  /** Random partitions rarely outlast a lease. */
  #cutOffVolume(): void {
    const { net, nodes } = this.cluster
    const { home = 0 } = this.oracle.state.volumes().find(({ id }) => id === 'db') ?? {}
    this.#isHealed = true
    for (let second = 0; second < 30; second++) {
      for (const id of nodes.keys()) {
        net.cut(home, id)
        net.cut(id, home)
      }
      this.#runFor(1000)
    }
  }

  #heal(): void {
    this.world.note('heal')
    this.#isHealed = true
    this.#transferMeanMs = 50
    this.cluster.net.stopFaults()
    while (this.#upgradeOne());
    for (const node of this.cluster.nodes.values()) {
      node.process?.resume()
      if (node.state === 'down') node.start()
    }
  }

  /** Describes what has not converged. */
  #divergence(): string | undefined {
    const { state, files } = this.oracle
    const { nodes, checker } = this.cluster
    if ([...this.#open].some(({ process }) => !process.isOver)) return 'a request has no response'
    if (state.clusterVersion() < ownCommandVersion) return 'the cluster version is not raised'
    if (state.secretsKey()?.isComplete === false) return 'a rotation is incomplete'
    for (const { id, state: wanted } of state.nodes()) {
      if (wanted === 'leaving') return `node ${id} has not left`
      if (nodes.get(id)?.appliedIndex !== checker.committedIndex) return `node ${id} is behind`
      if (files.some(hash => !this.hosts.get(id)?.files.has(hash))) return `node ${id} lacks files`
    }
    const volume = state.volumes().find(({ id }) => id === 'db')
    if (volume && (volume.phase !== 'open' || !this.volumes.isWritten))
      return `the volume is not in use: ${JSON.stringify(volume)}`
    const [running, wanted] = [this.workers.list().join(), this.#wantedWorkers().join()]
    return running === wanted ? undefined : `the workers are [${running}], not [${wanted}]`
  }

  #wantedWorkers(): string[] {
    const { state } = this.oracle
    if (!state.nodes().some(row => row.state === 'active')) return []
    return serviceIds
      .flatMap(id => state.fn(id) ?? [])
      .flatMap(({ id, image, annotations }) => {
        const length = givenCountsOf(annotations).get('worker') ?? 1
        return Array.from({ length }, (_, at) => `${id} worker.${at + 1} ${image}`)
      })
  }

  /** Checks the keys in memory, and their files, which backups and local commands use. */
  #verifyKeys(): void {
    const { state, sealed } = this.oracle
    for (const { id } of state.nodes()) {
      const { keys } = this.planes.get(id) ?? this.world.fail(`node ${id} is down`)
      if (sealed.some(value => keys.secrets.open(value.sealed, ownerOf(value)) !== plaintext)) {
        this.world.fail(`node ${id} cannot decrypt every value`)
      }
      const tokenId = keys.adminTokens.current.id
      if (tokenId !== (state.adminToken()?.id ?? tokenId)) {
        this.world.fail(`node ${id} has an old admin token`)
      }
      const stale = keys.files.find(file => file.isRotated() && file.read() !== file.inUse())
      if (stale !== undefined) this.world.fail(`${stale.name} of node ${id} is outdated`)
    }
  }
}
