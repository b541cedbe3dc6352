/** Finds the address of a running container, and the directories that hold what it writes. */

import { readFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import type { ContainerInspectInfo } from 'dockerode'
import { isSystemError } from '../../../linux/errors.ts'
import type { WritableDir } from '../../service/written.ts'
import type { Container } from '../container/container.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { isCopyOfFiles } from '../files/container-files.ts'
import type { AppliedLimits } from './limit-watch.ts'

export interface Layout {
  readonly hostname: string | undefined
  readonly dirs: readonly WritableDir[]
  /** An adopted container may have other limits than a new one would get. */
  readonly limits: AppliedLimits
}

/** Entry points generate configuration and state in these directories at every start. */
const disposable = /^\/(?:etc|run|var\/run|var\/lib\/nginx)\//

/** Undefined if the container has exited already. */
export async function findLayout(
  engine: Engine,
  container: Container,
): Promise<Layout | undefined> {
  const inspect = (id: string) => engine.request(docker => docker.getContainer(id).inspect())
  try {
    const [info] = await Promise.all([inspect(container.id), container.fetchPid()])
    if (!info.State.Running) return undefined
    const holder = /^container:(.*)/.exec(info.HostConfig.NetworkMode ?? '')?.[1]
    const { NetworkSettings } = holder === undefined ? info : await inspect(holder)
    const addresses = Object.values(NetworkSettings.Networks ?? {}).map(one => one.IPAddress)
    // Without a pid, the daemon's paths are not those of this machine.
    const dirs = container.pid === undefined ? [] : writableDirsOf(info, container.pid)
    if (container.exit !== undefined) return undefined
    return { hostname: addresses.find(Boolean), dirs, limits: info.HostConfig }
  } catch (cause) {
    if (cause instanceof DockerError && cause.statusCode === 404) return undefined
    throw cause
  }
}

function writableDirsOf(info: ContainerInspectInfo, pid: number): WritableDir[] {
  const { Mounts, State, Created, GraphDriver } = info
  // Only root may enter the daemon's directories.
  if (process.geteuid?.() !== 0) return []
  const sinceMs = Date.parse(State.StartedAt)
  const temporary: WritableDir[] = Mounts.filter(one => one.Type === 'volume').map(one => ({
    path: one.Source,
    label: `${one.Destination}/`,
    sinceMs,
  }))
  for (const { Source, Destination } of Mounts.filter(one => one.RW && isCopyOfFiles(one.Source)))
    temporary.push({ path: dirname(Source), label: join(Destination, '../'), sinceMs, disposable })
  const overlay = overlayOf(pid, Object(GraphDriver?.Data).UpperDir)
  if (overlay === undefined) return temporary
  const layers = { dirs: overlay.lowerDirs, untilMs: Date.parse(Created) }
  return [...temporary, { path: overlay.upperDir, label: '/', disposable, layers }]
}

/**
 * With containerd's image store, the daemon does not report these directories. In the options of
 * the mount, they are relative to the directory of all layers if there are many of them.
 */
function overlayOf(
  pid: number,
  reportedUpperDir: string | undefined,
): { upperDir: string; lowerDirs: string[] } | undefined {
  try {
    const mounts = readFileSync(`/proc/${pid}/mounts`, 'utf8')
    const options = /^\S+ \/ overlay (\S+)/m.exec(mounts)?.[1]
    if (options === undefined) return undefined
    const upperDir = /\bupperdir=(\/[^,]+)/.exec(options)?.[1] ?? reportedUpperDir
    if (!upperDir) return undefined
    const lower = [...options.matchAll(/\blowerdir\+?=([^,]+)/g)].flatMap(([, list = '']) =>
      list.split(':'),
    )
    return { upperDir, lowerDirs: lower.map(dir => resolve(upperDir, '../..', dir)) }
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}
