/** The real control plane of one process, wired as in src/node/cluster/connected-member.ts. */

import pino from 'pino'
import { assert, type FndError } from '../../../src/base/errors.ts'
import type { TimerClock } from '../../../src/base/time/clock.ts'
import { bundleKind } from '../../../src/cluster/files/bundles.ts'
import { openFileControl } from '../../../src/cluster/files/control.ts'
import { FileReplicator } from '../../../src/cluster/files/replicator.ts'
import { Forwarder } from '../../../src/cluster/forward.ts'
import { Announcer } from '../../../src/cluster/members/announcer.ts'
import { Members } from '../../../src/cluster/members/members.ts'
import { makeNodeRows } from '../../../src/cluster/members/node-rows.ts'
import type { NodeRows } from '../../../src/cluster/members/ports.ts'
import { UpgradeGate } from '../../../src/cluster/members/upgrade-gate.ts'
import type { ClusterParts } from '../../../src/cluster/parts.ts'
import { ReadConsistency } from '../../../src/cluster/read-consistency.ts'
import { Problems } from '../../../src/health/problems.ts'
import { NodeKeys } from '../../../src/keys/keys.ts'
import { proposeSealed } from '../../../src/keys/reseal.ts'
import { Rotation } from '../../../src/keys/rotation.ts'
import { ProcessCoordinator } from '../../../src/processes/coordinator.ts'
import { followFormations } from '../../../src/processes/formations.ts'
import type { Formation } from '../../../src/processes/types.ts'
import type { NodeId } from '../../../src/raft/core/types.ts'
import { Group } from '../../../src/raft/group.ts'
import { Quarantine } from '../../../src/store/damage/quarantine.ts'
import type { Machines } from '../../../src/store/machine.ts'
import { type Store, viewsOf } from '../../../src/store/replica.ts'
import { ownCommandVersion } from '../../../src/store/state/codec.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import type { State } from '../../../src/store/state/state.ts'
import { Evacuation } from '../../../src/volumes/moves/evacuation.ts'
import type { VolumeReconciler } from '../../../src/volumes/reconciler.ts'
import { type Process, timerClockOf } from '../clock.ts'
import type { SimNode } from '../node.ts'
import { StateDbMachine } from '../state-db-machine.ts'
import { announcedBy, bundlesOf, type Host } from './host.ts'
import type { Oracle } from './oracle.ts'
import { partOf } from './partial.ts'
import { type PeerWorld, SimPeers } from './peers.ts'
import type { SimVolumes } from './volumes.ts'
import type { SimWorkers } from './workers.ts'

export interface ControlWorld extends PeerWorld {
  readonly planes: ReadonlyMap<NodeId, Plane>
  readonly hosts: ReadonlyMap<NodeId, Host>
  readonly oracle: Oracle
  readonly workers: SimWorkers
  readonly volumes: SimVolumes
  readonly caKey: string
}

export interface Plane {
  readonly nodeId: NodeId
  readonly process: Process
  readonly clock: TimerClock
  readonly peers: SimPeers
  readonly state: State
  readonly members: Members
  readonly gate: UpgradeGate
  readonly replicator: FileReplicator
  readonly keys: NodeKeys
  readonly rotation: Rotation
  readonly volumes: VolumeReconciler
}

const log = pino({ level: 'silent' })
const epochMs = Date.UTC(2020, 0)

export function openPlane(
  shared: ControlWorld,
  node: SimNode,
  host: Host,
  machines: Machines,
): Plane {
  const {
    cluster: { world, electionMs: electionTimeoutMs },
    oracle,
    workers,
    caKey,
  } = shared
  const { id: nodeId, process } = node
  assert(process !== undefined, 'the node runs')
  const { dataDir, commandVersion } = host
  const clock = timerClockOf(process, () => Math.floor(epochMs + world.nowMs + host.skewMs))
  const store = storeOf(node, host, machines)
  const { member } = store
  const isRemoved = (id: NodeId) =>
    id < store.state.nextNodeId() && !rows.nodes().some(row => row.id === id)
  const peers = new SimPeers(shared, { id: nodeId, process, commandVersion, isRemoved })
  const { handlers } = peers
  const common = { clock, nodeId, store, peers, handlers, log, electionTimeoutMs }

  const references = { all: store.referencedBundles, functionsOf: store.functionsOfBundle }
  const conf = () => member.status().confState
  const replicator = new FileReplicator(bundleKind(store.bundles, references), { ...common, conf })
  const files = openFileControl({ ...common, replicators: [replicator] })
  const whyLeaderless = (): FndError => members.whyLeaderless()
  const readBarrier = new ReadConsistency({ ...common, member, whyLeaderless })
  const gate: UpgradeGate = new UpgradeGate({ ...common, readBarrier })
  const forwarder: Forwarder = new Forwarder({
    ...common,
    whyLeaderless,
    member: {
      propose: command => gate.propose(command, files.propose),
      get lead() {
        return member.lead
      },
      get appliedIndex() {
        return member.appliedIndex
      },
      sendCommitIndex: () => member.sendCommitIndex(),
      onChange: listener => member.onChange(listener),
    },
  })
  const rows: NodeRows = makeNodeRows(store, forwarder, clock)
  const members = new Members({
    ...common,
    rows,
    clusterId: 'simulated',
    name: `node-${nodeId}`,
    config: { votersMax: 3, voterDeadAfterMs: 6000, electionTimeoutMs },
    raft: {
      status: () => member.status(),
      transfer: to => member.transfer(to),
      proposeConf: change => store.group.proposeConf(change),
    },
    files: {
      ...files.forMembers,
      async change(guarded) {
        const obstacle = await files.forMembers.change(guarded)
        world.count(`control: change of members, ${obstacle?.type ?? 'allowed'}`)
        return obstacle
      },
    },
    joins: partOf({}),
    volumes: (): Evacuation => new Evacuation(cluster, volumes.view),
    drainCalls: async () => undefined,
    onOut: () => clock.soon(() => node.crash('kill')),
  })
  handlers.register(replicator.handlers)
  handlers.register({ calls: { ...members.calls, ...forwarder.calls } })

  const keys = new NodeKeys({ dataDir, store, caKey, log, isJoining: false })
  const { secrets } = keys
  const forward = (command: Command) =>
    oracle.watch(command, member, tagged => forwarder.propose(tagged))
  const propose = (command: Command) => proposeSealed(secrets, command, forward)
  // An older release does not know what to refuse, so only the leader checks its commands.
  const state = {
    ...gate.stateWith(propose),
    ...(commandVersion < ownCommandVersion && { propose }),
  }
  const cluster = partOf<ClusterParts>({ ...common, state, readBarrier, problems: new Problems() })
  const rotation = new Rotation({ ...cluster, keys, secrets }, log)
  const announcer = new Announcer(clock, nodeId, state, () => conf().voters.includes(nodeId))
  clock.soon(() => announcer.announce(announcedBy(nodeId, host)))

  const formations = new Map<string, Formation>()
  const isDraining = () => rows.nodes().find(({ id }) => id === nodeId)?.state !== 'active'
  const exec = workers.execOf(nodeId, clock, host.files)
  const coordinator = new ProcessCoordinator(
    partOf({ cluster, handlers, exec, log, isDraining }),
    formations,
  )
  followFormations(store, formations, () => queueMicrotask(() => coordinator.wake()))
  const volumes: VolumeReconciler = shared.volumes.open(cluster)
  return {
    nodeId,
    process,
    volumes,
    clock,
    peers,
    state,
    members,
    gate,
    replicator,
    keys,
    rotation,
  }
}

function storeOf({ member, machine, disk }: SimNode, host: Host, machines: Machines): Store {
  assert(member !== undefined && machine?.inner instanceof StateDbMachine, 'the state is real')
  const { db } = machine.inner
  const group = new Group(member)
  const views = viewsOf({ db, machine: machines, quarantine: new Quarantine() }, group)
  const listeners: (() => void)[] = []
  const onTable = (table: string, listener: () => void): void => {
    listeners.push(listener)
    views.onTable(table, listener)
  }
  // The store would do this in slices of real time.
  db.onReset(done => {
    Array.from(views.routes.reset(db.rows))
    for (const listener of listeners) listener()
    done()
  })
  const onNodes = (listener: () => void) => onTable('nodes', listener)
  const { identity } = disk
  return partOf({ ...views, onTable, onNodes, identity, member, group, bundles: bundlesOf(host) })
}
