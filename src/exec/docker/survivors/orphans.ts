/**
 * Stops orphans: the containers that a crashed fnd has left, and that no node will adopt. A
 * recovery, a restore and a new join give a node other ids, so its earlier containers are found by
 * their data directory instead.
 */
import type { ContainerInfo, ContainerInspectInfo } from 'dockerode'
import { FndError } from '../../../base/errors.ts'
import { Container } from '../container/container.ts'
import { fnLabel, nodeLabel } from '../container/container-spec.ts'
import type { Engine } from '../daemon/engine.ts'
import { isOperational } from '../daemon/failures.ts'
import { dataDirLabel, marksOf, mountsVolumeOf, shareMark } from './data-dir-label.ts'
import { inspectIfPresent, mountsVolume, stopSettingsOf } from './survivor.ts'

export interface OrphanSearch {
  readonly engine: Engine
  /** The caller holds the lock of this directory, so no other fnd can be using the path. */
  readonly dataDir: string
  /** The containers of the node that is running are not orphans. */
  readonly nodeId?: string
  readonly onNotice: (detail: string) => void
}

/**
 * Resolves when no orphan runs. Rejects with `container-refused` if one is known to remain, and
 * with another `FndError` or a `DockerError` if the daemon fails.
 */
export async function stopOrphans(search: OrphanSearch): Promise<void> {
  const { engine } = search
  const filters = { label: [nodeLabel] }
  const listed = await engine.request(docker => docker.listContainers({ all: true, filters }))
  // The sweep of stray containers reports a server that is no daemon.
  if (!Array.isArray(listed)) return
  for (const [nodeId, containers] of Map.groupBy(listed, ({ Labels }) => Labels[nodeLabel])) {
    if (nodeId === search.nodeId || !(await haveRunHere(search, containers))) continue
    const isOfApp = ({ Labels }: ContainerInfo) => fnLabel in Labels
    // The other containers hold the networks of the apps' containers, so they are stopped last.
    await Promise.all(containers.filter(isOfApp).map(({ Id }) => stop(search, Id)))
    await Promise.all(containers.filter(one => !isOfApp(one)).map(({ Id }) => stop(search, Id)))
  }
}

/** Judges the containers of one node together, because not each of them shows its directory. */
async function haveRunHere(
  { engine, dataDir }: OrphanSearch,
  containers: readonly ContainerInfo[],
): Promise<boolean> {
  const own = marksOf(dataDir)
  const labels = containers.flatMap(({ Labels }) => Labels[dataDirLabel] ?? [])
  // A node that has started a container from another directory may still be running there.
  if (labels.length > 0) return labels.every(marks => shareMark(marks, own))
  for (const { Id } of containers.filter(mountsVolume)) {
    const info = await inspectIfPresent(engine, Id)
    if (info !== undefined && mountsVolumeOf(dataDir, info)) return true
  }
  return false
}

async function stop({ engine, onNotice }: OrphanSearch, id: string): Promise<void> {
  const info = await inspectIfPresent(engine, id)
  if (info === undefined) return
  const { stopSignal, timeoutMs } = stopSettingsOf(info)
  const container = new Container({
    engine,
    id,
    instanceId: id,
    output: { output: () => undefined },
    stdout: undefined,
    service: { stopSignal, input: undefined },
    createdMs: Date.parse(info.Created),
  })
  if (!isRunning(info) || !(fnLabel in info.Config.Labels)) return container.remove()
  const name = `the container ${id.slice(0, 12)}, which an earlier run of fnd has left`
  onNotice(`stopping ${name}`)
  await container.attachToRunning(info.State.Paused).catch(cause => {
    // Without an attached stream the exit goes unnoticed, and the stop takes its whole timeout.
    if (!isOperational(cause)) throw cause
  })
  await container.stop(timeoutMs)
  // A stop gives up if the daemon fails, and no sweep covers the containers of other nodes.
  if (isRunning(await inspectIfPresent(engine, id)))
    throw new FndError('container-refused', { detail: `cannot stop ${name}` })
}

function isRunning(info: ContainerInspectInfo | undefined): boolean {
  return info !== undefined && (info.State.Running || info.State.Paused)
}
