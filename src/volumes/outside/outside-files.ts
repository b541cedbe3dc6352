/** Finds what services and containers have written at paths that no volume keeps yet. */

import * as is from '../../base/shape.ts'
import { inBody } from '../../cluster/link/formats.ts'
import { joinLists, PeerMethod } from '../../cluster/link/peer-method.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { Container } from '../../exec/docker/container/container.ts'
import type { FnSpec } from '../../exec/driver.ts'
import type { ExecParts } from '../../exec/parts.ts'
import type { ServiceProcess } from '../../exec/service/service-process.ts'
import { pathsOutside } from '../../model/volumes/volume-settings.ts'

type Search = is.Infer<typeof isSearch>
const isSearch = is.object({ fnId: is.text, paths: is.array(is.text) })

/** What one process has written at one path. */
export type OutsideFiles = is.Infer<typeof isOutsideFiles>
const isOutsideFiles = is.object({
  node: is.count,
  path: is.text,
  bytes: is.count,
  changedMs: is.count,
  /** The writer is a container whose files fnd cannot read, so it may have written anything. */
  isUnreadable: is.optional(is.boolean),
})

export type FileOwner = ServiceProcess | Container

export interface OutsideFilesDeps {
  readonly cluster: ClusterParts
  readonly exec: Pick<ExecParts, 'driver' | 'docker'>
}

export const outsideFilesMethod = new PeerMethod('service.unkept-files', {
  request: inBody(isSearch),
  response: inBody(is.array(isOutsideFiles)),
  timeoutMs: 10_000,
})

export function serveOutsideFiles(deps: OutsideFilesDeps): void {
  deps.cluster.handlers.register({
    calls: outsideFilesMethod.serve(search => findHere(deps, search)),
  })
}

/** Sorted by `mostWrittenFirst`. */
export async function findOutsideFiles(
  deps: OutsideFilesDeps,
  search: Search,
): Promise<OutsideFiles[]> {
  if (search.paths.length === 0) return []
  const [own, others] = await Promise.all([
    findHere(deps, search),
    outsideFilesMethod.gather(deps.cluster.peers, search),
  ])
  return [...own, ...joinLists(others)].sort(mostWrittenFirst)
}

export type Amount = Pick<OutsideFiles, 'bytes' | 'changedMs'>

/** A database grows by whole pages, so the later change decides between two of one size. */
export function mostWrittenFirst(a: Amount, b: Amount): number {
  return b.bytes - a.bytes || b.changedMs - a.changedMs
}

export function runningFileOwners({
  driver,
  docker,
}: OutsideFilesDeps['exec']): [FileOwner, FnSpec][] {
  return [...driver.runningServices(), ...docker.driver.runningContainers()]
}

async function findHere(
  { cluster, exec }: OutsideFilesDeps,
  { fnId, paths }: Search,
): Promise<OutsideFiles[]> {
  const found: OutsideFiles[] = []
  for (const [running, spec] of runningFileOwners(exec)) {
    if (spec.fnId !== fnId) continue
    using files = running.holdFiles()
    for (const path of pathsOutside(paths, spec.volume?.paths)) {
      if (files === undefined && !exec.driver.takes(spec.image))
        found.push({ node: cluster.nodeId, path, bytes: 0, changedMs: 0, isUnreadable: true })
      const written = await files?.measure(path)
      if (written === undefined) continue
      const changedMs = Math.round(written.changedMs)
      found.push({ node: cluster.nodeId, path, bytes: written.bytes, changedMs })
    }
  }
  return found
}
