/**
 * Wires a node into its cluster: the replicated store, the peers, membership, and the transfers
 * between nodes. `node.ts` builds the rest around it.
 */

import { join } from 'node:path'
import { adoptAdminToken } from '../api/auth.ts'
import type { Backups } from '../api/fnd/backup.ts'
import { systemClock } from '../clock.ts'
import { BodyReplicator } from '../cluster/bodies.ts'
import { BundleReplicator } from '../cluster/bundles/replicator.ts'
import { BundleServer } from '../cluster/bundles/serve.ts'
import { Forwarder } from '../cluster/forward.ts'
import { Freshness } from '../cluster/fresh.ts'
import { Authority } from '../cluster/join/authority.ts'
import { advertised, type Entry, enter, forgetUuid } from '../cluster/join/entry.ts'
import type { JoinServer } from '../cluster/join/server.ts'
import { mintToken } from '../cluster/join/token.ts'
import { PeerWatch } from '../cluster/link/peer-watch.ts'
import { ClusterPeers, type PeerEvents } from '../cluster/link/peers.ts'
import type { PeerHandlers } from '../cluster/link/types.ts'
import { Announcer } from '../cluster/members/announcer.ts'
import { Discovery, mustBeOfThisCluster } from '../cluster/members/discovery.ts'
import { Members } from '../cluster/members/members.ts'
import { PeerDirectory } from '../cluster/members/peer-directory.ts'
import type { NodeRows } from '../cluster/members/ports.ts'
import { upgradeRefusal } from '../cluster/members/upgrade.ts'
import { RaftLogger } from '../cluster/raft-logger.ts'
import { SnapshotTransfer } from '../cluster/snapshot-transfer.ts'
import type { Config } from '../config.ts'
import { placeText } from '../config-cluster.ts'
import { FndError, StartError } from '../errors.ts'
import type { Slices } from '../exec/process/slices.ts'
import type { Logger } from '../log.ts'
import { noObserver, tellBoth } from '../raft/observer.ts'
import type { Network } from '../raft/ports.ts'
import { fsyncDir, writeWhole } from '../store/fsync.ts'
import { openStore, type Store } from '../store/replica.ts'
import { SecretBox } from '../store/secrets.ts'
import { framesOf } from '../store/snapshot/frames.ts'
import { commandVersion, versionNeeded } from '../store/state/codec.ts'
import type { Command } from '../store/state/commands.ts'
import type { Node } from '../store/state/objects.ts'
import type { State } from '../store/state/state.ts'
import { version } from '../version.ts'
import type { RaftRecorder } from '../watch/raft-recorder.ts'
import { backupsOf } from './backup.ts'
import { makeJoins } from './joins.ts'

export interface ClusterParts {
  readonly config: Config
  readonly log: Logger
  readonly recorder: RaftRecorder
  readonly slices: Slices
  readonly onFatal: (error: Error) => void
  /** No new calls; resolves when the running ones ended or had their time. */
  readonly drainCalls: () => Promise<void>
  /** This node is out of the cluster: it may end. */
  readonly onOut: () => void
  /** This node was removed without leaving: it must stop, and say why. */
  readonly onExpelled: (reason: StartError) => void
  readonly handlers: PeerHandlers
  /** Whether functions can be called on another node, when that changes. */
  readonly onTakesCalls: (nodeId: number, isReady: boolean) => void
}

export interface ClusterNode extends AsyncDisposable {
  readonly store: Store
  /** The store's reads, and changes by way of the leader. */
  readonly state: State
  readonly secrets: SecretBox
  readonly backups: Backups
  readonly peers: ClusterPeers
  readonly members: Members
  readonly fresh: Freshness
  readonly replicator: BundleReplicator
  readonly bodies: BodyReplicator
  /** Where peers reach this node. */
  readonly address: string
  /** The node was a member before this start. */
  readonly wasMember: boolean
  /** Tells the cluster where the HTTP API is, once that listens. */
  announce(apiUrl: string): void
  /** Hands leadership over, if it is here and another can lead. */
  handOver(): Promise<void>
}

/** Ticks of the shortest election timeout, and between heartbeats. */
const electionTick = 20
const heartbeatTick = 2
const peerWatchMs = 1000

export async function openCluster(parts: ClusterParts): Promise<ClusterNode> {
  const { config, log, handlers } = parts
  await using opening = new AsyncDisposableStack()
  const late: { peers?: ClusterPeers; transfer?: SnapshotTransfer } = {}
  const entered: { entry?: Entry } = {}
  const store = opening.use(await openMember(parts, late, entered))
  const secrets = new SecretBox(config.dataDir)
  const { clusterId, nodeId } = store.identity
  const { dataDir } = config
  await mustBeOfThisCluster(config, store.identity, store.state.nodes())
  const authority = await Authority.open({
    ...{ dataDir, clusterId, nodeId, wallMs: () => Date.now() },
    isFirst: store.state.nodes().every(({ id }) => id === nodeId),
  })
  opening.defer(() => authority.stop())
  const directory = new PeerDirectory(store, (entered.entry?.joined?.nodes ?? []) as Node[])
  const port = entered.entry?.port ?? config.cluster.peerListen.port
  const place = await advertised(config.cluster, port, config.cluster.join[0])
  // The node may have applied its own removal before it last stopped.
  if (directory.isRemoved(nodeId)) throw new StartError(removedText(nodeId))
  const turnedAway = makeTurnedAway(parts, store, () => made.members)
  const events = eventsOf(parts, store, directory, { joins: () => joins, turnedAway })
  const peers = listenToPeers({ config, store, authority, handlers, events, port, place })
  opening.defer(() => peers.close())
  const joins = makeJoins({ store, authority, secrets, peers, config, log })
  opening.defer(() => joins.stop())
  const made = makeMembership({ parts, store, peers, joins, authority })
  const transfer = new SnapshotTransfer({
    nodeId,
    peers,
    take: () => store.snapshots.take(),
    framesOf,
    staging: store.staging,
    observer: observerOf(parts),
    receive: messages => store.member.receive(messages),
    onFailure: (to, error) => log.warn({ node: to, err: error }, 'a snapshot was not sent'),
  })
  opening.defer(() => transfer.close())
  const bundleServer = opening.use(new BundleServer(store.bundles))
  const replicator = opening.use(makeReplicator(store, peers, log))
  opening.use(made.members)
  const bodies = opening.use(makeBodyReplicator(store, peers))
  serveAll(handlers, [bundleServer.handlers, bodies.handlers, transfer.handlers()])
  Object.assign(handlers.calls, made.members.calls, made.forward.calls)
  Object.assign(late, { peers, transfer })
  const state: State = { ...store.state, propose: command => made.forward.propose(command) }
  directory.tell(peers)
  authority.keepFresh(
    credentials => peers.renew(credentials),
    error => log.error({ err: error }, 'the certificate of this node could not be renewed'),
  )
  const watching = watchPeers(parts, peers)
  opening.defer(() => clearInterval(watching))
  opening.use(makeDiscovery(config, store, authority, peers))
  await store.start()
  const announcer = new Announcer(nodeId, state, () =>
    store.member.status().confState.voters.includes(nodeId),
  )
  opening.defer(() => announcer.stop())
  const resources = opening.move()
  return {
    ...{ store, state, secrets, peers, replicator, members: made.members, fresh: made.fresh },
    bodies,
    backups: backupsOf({ dataDir, store, secrets, replicator, bodies, log }),
    address: peers.address,
    wasMember: entered.entry?.joined === undefined,
    announce: apiUrl =>
      announcer.announce({
        ...{ uuid: store.identity.uuid, name: config.cluster.name, apiUrl, version },
        ...{ commandVersion, peerAddress: peers.address },
      }),
    handOver: () => handOver(store, made.members),
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

function serveAll(handlers: PeerHandlers, served: readonly PeerHandlers[]): void {
  for (const each of served) {
    Object.assign(handlers.calls, each.calls)
    Object.assign(handlers.uploads, each.uploads)
    Object.assign(handlers.downloads, each.downloads)
  }
}

function makeBodyReplicator({ identity, queue, member }: Store, peers: ClusterPeers) {
  const conf = () => member.status().confState
  return new BodyReplicator({ nodeId: identity.nodeId, bodies: queue.bodies, peers, conf })
}

function observerOf({ recorder, config, log }: ClusterParts) {
  const heartbeatGapMs = config.cluster.electionTimeoutMs / 3
  return tellBoth(recorder, new RaftLogger({ log, clock: systemClock, heartbeatGapMs }))
}

async function openMember(
  parts: ClusterParts,
  late: { peers?: ClusterPeers; transfer?: SnapshotTransfer },
  entered: { entry?: Entry },
): Promise<Store> {
  const { config, log, onFatal } = parts
  const network: Network = {
    send: messages => late.peers?.send(messages),
    sendSnapshot: (message, done) => {
      if (late.transfer === undefined) done(false)
      else late.transfer.send(message, done)
    },
  }
  const store = await openStore({
    dataDir: config.dataDir,
    onFatal,
    network,
    observer: tellBoth(observerOf(parts), { ...noObserver, fsync: () => parts.slices.shorten() }),
    limits: {
      tickMs: config.cluster.electionTimeoutMs / electionTick,
      electionTick,
      heartbeatTick,
    },
    identity: async dataDir => {
      const { cluster } = config
      const apiUrl = (host: string) => apiUrlOf(config, host)
      const entry = await enter({ dataDir, cluster, apiUrl, version, commandVersion, log })
      if (entry.joined !== undefined) await adopt(dataDir, entry.joined)
      entered.entry = entry
      return entry.identity
    },
  })
  await forgetUuid(config.dataDir)
  return store
}

/** Stores the cluster's shared secrets that a joining node received. */
async function adopt(
  dataDir: string,
  joined: { readonly adminToken: string; readonly secretsKey: string },
): Promise<void> {
  await adoptAdminToken(dataDir, joined.adminToken)
  if (joined.secretsKey !== '') {
    await writeWhole(join(dataDir, 'secrets.key'), Buffer.from(joined.secretsKey, 'base64'))
  }
  await fsyncDir(dataDir)
}

function apiUrlOf(config: Config, host: string): string {
  if (config.publicUrl !== '') return config.publicUrl
  const isAny = config.host === '0.0.0.0' || config.host === '::'
  return `http://${placeText({ host: isAny ? host : config.host, port: config.port })}`
}

function removedText(nodeId: number): string {
  return (
    `Node ${nodeId} was removed from the cluster and cannot come back under its id: empty ` +
    'its data directory and start it with --join.'
  )
}

/** The handler for a peer's answer that this node was removed. */
function makeTurnedAway(
  { onExpelled }: ClusterParts,
  { identity, state }: Store,
  members: () => Members,
): (message: string) => void {
  // A node that left before this start must say why it cannot run, not leave silently again.
  const hadLeft = state.node(identity.nodeId)?.state === 'leaving'
  return message => {
    members().turnedAway()
    if (hadLeft || !members().isDeparting) onExpelled(new StartError(message))
  }
}

function eventsOf(
  { log, onFatal, onTakesCalls }: ClusterParts,
  store: Store,
  directory: PeerDirectory,
  on: { readonly joins: () => JoinServer; readonly turnedAway: (message: string) => void },
): PeerEvents {
  return {
    messages: (_from, messages) => store.member.receive(messages),
    unreachable: nodeId => store.member.unreachable(nodeId),
    admit: nodeId => {
      if (!directory.isRemoved(nodeId)) return undefined
      return { code: 'not-member', message: removedText(nodeId) }
    },
    hello: (nodeId, hello) => directory.met(nodeId, hello.address),
    problem: (node, reason, refusal) => {
      if (refusal === undefined) log.warn({ node, reason }, 'a node cannot be reached')
      else log.error({ node, refusal: refusal.code }, refusal.message)
      if (refusal?.code === 'not-member') on.turnedAway(refusal.message)
    },
    refused: (refusal, hello, remoteAddress) =>
      log.warn({ node: hello.nodeId, remoteAddress, refusal: refusal.code }, refusal.message),
    skew: (node, skewMs) =>
      log.warn({ node, skewMs }, 'the clocks of two nodes differ: set them, for example by NTP'),
    joiner: (link, hello) => on.joins().serve(link, hello),
    takesCalls: onTakesCalls,
    nonsense: (node, what) =>
      log.error({ node, what }, 'a node sent what makes no sense: its connection was closed'),
    bug: error => onFatal(error as Error),
  }
}

function listenToPeers(parts: {
  readonly config: Config
  readonly store: Store
  readonly authority: Authority
  readonly handlers: PeerHandlers
  readonly events: PeerEvents
  readonly port: number
  readonly place: { readonly host: string; readonly port: number }
}): ClusterPeers {
  const { config, store, authority, handlers, events, port, place } = parts
  const { clusterId, nodeId } = store.identity
  const { host } = config.cluster.peerListen
  try {
    return new ClusterPeers({
      ...{ clusterId, nodeId, commandVersion, version, handlers, events, host, port },
      groupId: 1,
      incarnation: crypto.randomUUID(),
      credentials: authority.credentials,
      advertise: bound => placeText({ ...place, port: place.port === 0 ? bound : place.port }),
      wallMs: () => Date.now(),
      random: () => Math.random(),
    })
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw cause
    throw new StartError(
      `The peer port ${placeText({ host, port })} is in use. Give another one with --peer-listen.`,
      { cause },
    )
  }
}

function makeMembership(made: {
  readonly parts: ClusterParts
  readonly store: Store
  readonly peers: ClusterPeers
  readonly joins: JoinServer
  readonly authority: Authority
}) {
  const { parts, store, peers, joins, authority } = made
  const { config, log } = parts
  const { electionTimeoutMs, name } = config.cluster
  const { clusterId, nodeId } = store.identity
  const { member, group } = store
  const propose = (command: Command) =>
    store.state.proposeHere(command).catch(error => {
      const isPending = error instanceof FndError && error.code === 'upgrade-pending'
      return isPending ? proposeOnceUpgraded(store, command) : Promise.reject(error)
    })
  // A disk without room keeps this node from leading, and perhaps the others as well.
  const whyLeaderless = () =>
    member.isStarved ? new FndError('disk-full') : members.whyLeaderless()
  const forward = new Forwarder({
    nodeId,
    peers,
    electionTimeoutMs,
    nowMs: () => Date.now(),
    whyLeaderless,
    member: {
      propose,
      get lead() {
        return member.lead
      },
      get appliedIndex() {
        return member.appliedIndex
      },
      tellCommit: () => member.tellCommit(),
      onChange: listener => member.onChange(listener),
    },
  })
  const members = new Members({
    ...{ nodeId, clusterId, name, peers, log, config: config.cluster },
    raft: {
      status: () => member.status(),
      isStarved: () => member.isStarved,
      transfer: to => member.transfer(to),
      proposeConf: change => group.proposeConf(change),
    },
    rows: rowsOf(store, forward),
    joins: {
      pending: () => joins.pending(),
      approve: fingerprint => joins.approve(fingerprint),
      mint: lifeMs => {
        const expiresMs = Date.now() + lifeMs
        return { token: mintToken(authority.pair, expiresMs), expiresMs, address: peers.address }
      },
    },
    monotonicMs: () => performance.now(),
    drainCalls: parts.drainCalls,
    onOut: parts.onOut,
  })
  const fresh = new Freshness({ member, electionTimeoutMs, whyLeaderless })
  return { forward, members, fresh }
}

/** The same refusal, which names the nodes that hold the command back. */
function holdouts({ state }: Store, command: Command, refusal: FndError): FndError {
  const view = { clusterVersion: state.clusterVersion(), nodes: state.nodes() }
  return upgradeRefusal(versionNeeded(command), view) ?? refusal
}

function rowsOf(store: Store, forward: Forwarder): NodeRows {
  const { state } = store
  let nodes: readonly Node[] | undefined
  store.onNodes(() => {
    nodes = undefined
  })
  const change = async (command: Command): Promise<void> => {
    const outcome = await forward.propose(command)
    if (!outcome.ok) throw new FndError(outcome.code)
  }
  return {
    nodes: () => {
      nodes ??= state.nodes()
      return nodes
    },
    get commandVersion() {
      return state.clusterVersion()
    },
    setState: (id, wanted) =>
      change({ type: 'node.update', id, atMs: Date.now(), patch: { state: wanted } }),
    removeRow: id => change({ type: 'node.remove', id }),
    raiseVersion: to => change({ type: 'cluster.version', version: to }),
  }
}

function makeDiscovery(config: Config, store: Store, authority: Authority, peers: ClusterPeers) {
  return new Discovery({
    targets: config.cluster.join,
    clusterId: store.identity.clusterId,
    authority: authority.pair.certificate,
    isLost: () => store.member.lead === 0,
    peers,
  })
}

function makeReplicator(store: Store, peers: ClusterPeers, log: Logger): BundleReplicator {
  return new BundleReplicator({
    bundles: store.bundles,
    peers,
    view: () => ({ self: store.identity.nodeId, conf: store.member.status().confState }),
    referenced: store.referencedBundles,
    log,
  })
}

function watchPeers({ log, recorder }: ClusterParts, peers: ClusterPeers) {
  const watch = new PeerWatch({
    states: () => peers.states(),
    log,
    rtt: (peer, ms) => recorder.rtt(peer, ms),
    forget: peer => recorder.forgetPeer(peer),
  })
  return setInterval(() => watch.look(), peerWatchMs)
}

async function handOver(store: Store, members: Members): Promise<void> {
  const { role, confState } = store.member.status()
  if (role !== 'leader' || confState.voters.length < 2) return
  try {
    await members.transfer(undefined)
  } catch (error) {
    // No successor: the others elect a leader when this node is gone.
    if (!(error instanceof FndError)) throw error
  }
}

const versionWaitMs = 2000

/** A new cluster agrees on its version a moment after it listens; changes wait for that. */
async function proposeOnceUpgraded(store: Store, command: Command) {
  const { state } = store
  const needed = versionNeeded(command)
  const endMs = performance.now() + versionWaitMs
  const isNear = () => state.nodes().every(node => node.commandVersion >= needed)
  while (state.clusterVersion() < needed && isNear() && performance.now() < endMs)
    await Bun.sleep(10)
  return state.proposeHere(command).catch(error => {
    throw error.code === 'upgrade-pending' ? holdouts(store, command, error) : error
  })
}
