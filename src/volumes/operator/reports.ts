/** What `fnd volumes`, `fnd status` and the metrics show of volumes. */

import { ignoreOperational } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { shellWord } from '../../base/shell-word.ts'
import { inBody, nothing } from '../../cluster/link/formats.ts'
import { gatherTimeoutMs, joinLists, PeerMethod } from '../../cluster/link/peer-method.ts'
import type { Series } from '../../metrics/series.ts'
import type { MetricName } from '../../metrics/table.ts'
import { isSyncReport, type SyncReport } from '../../model/named-volumes/sync-report.ts'
import { isFinished } from '../../model/services/finished.ts'
import { roleOf } from '../../model/services/order.ts'
import { isStopped } from '../../model/services/stopped.ts'
import type { Volume } from '../../model/volumes/volume.ts'
import { mountedDirsOf, mountsOf } from '../../model/volumes/volume-settings.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { WireVolume } from '../../wire/volumes.ts'
import { sourceOf } from '../directories.ts'
import { replaceHint, sharingWarnings } from '../groups/warnings.ts'
import type { Home } from '../home.ts'
import { lastSnapshotText, sizeText, totalBytes, wireSnapshotOf } from '../messages/texts.ts'
import type { NodeVolumes } from '../node-volumes.ts'
import { pauseWarnings, snapshotWarnings } from '../snapshots/warnings.ts'
import { liveKeysOf } from '../sync/mounts.ts'
import { readSyncReport } from '../sync/state.ts'
import { wirePathsOf } from './addressing.ts'

type HomeReport = is.Infer<typeof isHomeReport>
const isHomeReport = is.object({
  name: is.text,
  epoch: is.count,
  sizes: is.optional(is.record(is.count)),
  problem: is.optional(is.text),
  whyFull: is.optional(is.text),
  /** The volume is parked, and everything that mounted it has exited. */
  isParked: is.optional(is.boolean),
  atRiskMs: is.optional(is.count),
  /** By directory. */
  syncs: is.optional(is.record(isSyncReport)),
})

const reportMethod = new PeerMethod('volume.report', {
  request: nothing(),
  response: inBody(is.array(isHomeReport)),
  timeoutMs: 5000,
})

const almostFullShare = 0.8

export class VolumeReports {
  readonly #service: NodeVolumes

  constructor(service: NodeVolumes) {
    this.#service = service
    const { cluster, metrics } = service.deps
    cluster.handlers.register({ calls: reportMethod.serve(() => this.#own()) })
    cluster.problems.add(() => this.#ownWarnings())
    cluster.problems.add(() => [...service.space.warnings(), ...service.reclaimer.warnings()])
    cluster.problems.addForCluster(() =>
      cluster.store.member.lead === cluster.nodeId
        ? [
            ...this.#leaderWarnings(),
            ...this.#lossWarnings(),
            ...sharingWarnings(service.view, service.users.members.routes.values()),
          ]
        : [],
    )
    for (const series of this.#series()) metrics.add(series)
  }

  async list(): Promise<WireVolume[]> {
    const { view, users, deps, placement } = this.#service
    const gathered = await reportMethod.gather(deps.cluster.peers, undefined, gatherTimeoutMs)
    const reports = [...this.#own(), ...joinLists(gathered)]
    return view.all().map(volume => {
      const { name, home, last, phase, epoch } = volume
      const report = reports.find(one => one.name === name && one.epoch === epoch)
      const sizes = report?.sizes ?? last?.sizes ?? {}
      const members = users.members.of(name)
      const isSilent = !view.isConnected(home)
      const problem = isSilent ? `${view.nodeText(home)} does not respond` : report?.problem
      const states = [
        ['unavailable', problem !== undefined],
        ['full', report?.whyFull !== undefined],
        ['moving', phase !== 'open' && volume.revision > 0],
        ['parked', report?.isParked === true],
        ['unused', members.length === 0],
      ] as const
      return {
        function: name,
        node: home,
        node_name: view.node(home)?.name ?? '',
        state: states.find(([, applies]) => applies)?.[0] ?? 'ready',
        problem: problem ?? report?.whyFull ?? this.#whyStuck(volume),
        replica_group: placement.groupOf(name),
        ...(!isSilent &&
          (volume.isParked ? !report?.isParked : placement.isWaiting(volume)) && {
            is_draining: true,
          }),
        bytes: totalBytes(sizes),
        bytes_max: members.length === 0 ? null : users.settingsOf(name).limitBytes,
        paths: wirePathsOf(
          volume,
          members,
          new Map(Object.entries(sizes)),
          new Map(Object.entries(report?.syncs ?? {})),
        ),
        last_snapshot: last === undefined ? null : wireSnapshotOf(last),
        seconds_at_risk: report?.atRiskMs === undefined ? null : report.atRiskMs / 1000,
        storage: {
          id: volume.id,
          epoch,
          directories: [...new Set([...mountedDirsOf(members), ...Object.keys(sizes)])],
        },
      }
    })
  }

  #whyStuck(volume: Volume): string | undefined {
    const { view, placement } = this.#service
    if (volume.isParked) return undefined
    return placement.isWaiting(volume)
      ? 'the other members of its replica group must be up first'
      : view.whyStuck(volume)
  }

  #unavailableWarning(volume: Volume, reason: string): Warning {
    const warning = unavailableWarning(volume, reason)
    if (!this.#isMounted(volume)) return { ...warning, hint: leftoverHint(volume.name) }
    const hasOthers = this.#service.placement.apartFrom(volume.name).length > 0
    return hasOthers ? { ...warning, hint: replaceHint(volume.name) } : warning
  }

  #isMounted({ name }: Volume): boolean {
    return this.#service.users.members.of(name).length > 0
  }

  /** Why the home cannot hand the volume over. */
  async problemOf(name: string): Promise<string | undefined> {
    const volume = await this.#service.require(name)
    const where = `${name} is on ${this.#service.view.nodeText(volume.home)}`
    try {
      const problem = await this.#askHome(volume)
      return problem && `${where}: ${problem}`
    } catch (error) {
      // A node registers this peer method only when it learns of its first volume.
      if (Object(error).code === 'peer-method-unknown') return undefined
      return ignoreOperational(error) ?? `${where}, which does not respond`
    }
  }

  async arrivalProblemOf(volume: Volume): Promise<string | undefined> {
    return volume.phase === 'arriving' ? this.#askHome(volume).catch(ignoreOperational) : undefined
  }

  async #askHome({ name, home, epoch }: Volume): Promise<string | undefined> {
    const { nodeId, peers } = this.#service.deps.cluster
    const reports = home === nodeId ? this.#own() : await reportMethod.call(peers, home, undefined)
    return reports.find(one => one.name === name && one.epoch === epoch)?.problem
  }

  #own(): HomeReport[] {
    const { reconciler, space } = this.#service
    return Array.from(reconciler.homes, ([name, home]) => {
      const { sizes, whyFull } = space.usageOf(home)
      const syncs = this.#syncsOf(home.first)
      const isParked = home.volume?.isParked && !home.gate.hasWriters
      return {
        name,
        epoch: home.first.epoch,
        sizes,
        whyFull,
        syncs,
        isParked,
        problem: home.problem,
        atRiskMs: Math.round(home.snapshots.atRiskMs),
      }
    })
  }

  #syncsOf(volume: Volume): Record<string, SyncReport> {
    const { users, dirs } = this.#service
    const members = users.members.of(volume.name)
    const running = members.filter(
      ({ fn }) => !isStopped(fn) && !isFinished(fn) && roleOf(fn) !== 'run-once',
    )
    const synced = members.flatMap(mountsOf).flatMap(one => (one.isSynced ? one.dir : []))
    const entries = mountedDirsOf(members).flatMap(dir => {
      const report = readSyncReport(sourceOf(dirs.dirOf(volume), dir))
      if (report === undefined) return []
      const overridden = report.overridden.filter(key => liveKeysOf(running, dir).includes(key))
      const conflicts = synced.includes(dir) ? report.conflicts : { count: 0, paths: [] }
      return [[dir, { ...report, conflicts, overridden }] as const]
    })
    return Object.fromEntries(entries)
  }

  #ownWarnings(): Warning[] {
    const { reconciler, space, setAside, users, view, dirs } = this.#service
    const warnings: Warning[] = setAside.map(({ name, dir }) => ({
      code: 'volume-set-aside',
      subject: dir,
      ...(this.#service.placement.groupOf(name) === undefined
        ? {
            message: `${dir} is a former copy of the volume ${name}, set aside with its newer writes`,
            hint: rescueHint(view.get(name), dir),
          }
        : {
            message: `${dir} has the former files of the member ${name}`,
            hint: 'delete it once all members of the group are up',
          }),
      expected: true,
    }))
    for (const [name, home] of reconciler.homes) {
      const { sizes, whyFull, limitBytes } = space.usageOf(home)
      const volume = home.volume ?? home.first
      if (home.problem) warnings.push(this.#unavailableWarning(volume, home.problem))
      const [member] = users.members.of(name)
      const service = member ? `${member.app.name}/${member.fn.name}` : name
      if (whyFull !== undefined || totalBytes(sizes) > almostFullShare * limitBytes) {
        const state = whyFull
          ? `is full, and its app is stopped: ${whyFull}`
          : `holds ${sizeText(totalBytes(sizes))}, and its limit is ${sizeText(limitBytes)}`
        const growth =
          totalBytes(sizes) > almostFullShare * limitBytes
            ? `run: fnd fns update ${shellWord(service)} --volume-size <size>`
            : 'enlarge the disk'
        warnings.push({
          code: 'volume-full',
          message: `the volume ${name} ${state}`,
          subject: name,
          hint: `delete files with fnd volumes rm ${shellWord(name)} <path>, or ${growth}`,
        })
      }
      const context = { service, isOnBtrfs: dirs.isOnBtrfs, obstacle: dirs.obstacles.get(name) }
      warnings.push(...snapshotWarnings(home, volume), ...pauseWarnings(home, context))
    }
    return warnings
  }

  #leaderWarnings(): Warning[] {
    const { view, placement } = this.#service
    return view.all().flatMap(volume => {
      const { name, home } = volume
      const node = view.nodeText(home)
      if (!view.isConnected(home)) {
        const warning = this.#unavailableWarning(volume, `${node} does not respond`)
        const movable = view.all().filter(one => one.home === home && !placement.groupOf(one.name))
        if (movable.length === 1 || !movable.includes(volume)) return warning
        if (!this.#isMounted(volume)) return warning
        const hint = `repair its node, or let all its volumes go on from their snapshots: fnd volumes move-all ${home} <node> --force`
        return { ...warning, hint }
      }
      if (view.node(home)?.state === 'active' || volume.isParked) return []
      const whyStuck = this.#whyStuck(volume)
      const reason = whyStuck ? `: ${whyStuck}` : ''
      return {
        code: 'volume-not-moved',
        message: `the volume ${name} is still on the drained ${node}${reason}`,
        subject: name,
        hint: 'it moves as soon as an active node can take it; keep its node running until then',
      }
    })
  }

  #lossWarnings(): Warning[] {
    const { view } = this.#service
    return view.all().flatMap(({ name, losses }) => {
      if (losses === undefined) return []
      const places = losses.map(
        ({ node, sinceMs }) => `on ${view.nodeText(node)} after ${new Date(sinceMs).toISOString()}`,
      )
      return {
        code: 'volume-failed-over',
        message: `the volume ${name} failed over, and lacks what was written ${places.join(' and ')}`,
        subject: name,
        hint: `rescue what you need from that node, then run: fnd volumes acknowledge ${shellWord(name)}`,
      }
    })
  }

  #series(): Series[] {
    const { reconciler, space } = this.#service
    const gauge = (name: MetricName, read: (home: Home) => number): Series => ({
      name,
      samples: () =>
        Array.from(reconciler.homes, ([volume, home]) => ({
          labels: { volume },
          value: read(home),
        })),
    })
    return [
      gauge('fnd_volume_bytes', home => totalBytes(space.usageOf(home).sizes)),
      gauge('fnd_volume_limit_bytes', home => space.usageOf(home).limitBytes),
      gauge('fnd_volume_at_risk_seconds', home => Math.round(home.snapshots.atRiskMs) / 1000),
      gauge('fnd_volume_snapshot_timestamp_seconds', home => (home.volume?.last?.atMs ?? 0) / 1000),
      gauge('fnd_volume_snapshot_pause_seconds', home => (home.volume?.last?.pauseMs ?? 0) / 1000),
    ]
  }
}

function unavailableWarning(volume: Volume, reason: string): Warning {
  return {
    code: 'volume-unavailable',
    message: `the volume ${volume.name} is unavailable: ${reason}; ${lastSnapshotText(volume, Date.now())}`,
    subject: volume.name,
    hint: `repair its node, or go on from that snapshot: fnd volumes move ${shellWord(volume.name)} <node> --force`,
  }
}

function leftoverHint(name: string): string {
  const word = shellWord(name)
  return `no service mounts it. To keep it, repair its node or run fnd volumes move ${word} <node> --force; to delete it, run: fnd volumes rm ${word}`
}

/** Without the volume's row, only the operator knows whose files the directory has. */
function rescueHint(volume: Volume | undefined, dir: string): string {
  const words = volume
    ? `${shellWord(volume.name)} ${shellWord(dir)}`
    : `<app/fn> ${shellWord(dir)} --force`
  return `delete it once you do not need it; to replace the volume's files with it, run on that node: fnd volumes rescue ${words}`
}
