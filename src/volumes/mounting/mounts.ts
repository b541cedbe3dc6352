/** Prepares the directories of a volume for a process or a container. */

import { chmodSync, existsSync, lstatSync } from 'node:fs'
import { rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fsyncDir, makeDir } from '../../base/files/fsync.ts'
import { operationalError } from '../../cluster/files/kind.ts'
import { containerUid, isConfined } from '../../exec/docker/container/container-spec.ts'
import type { FnSpec } from '../../exec/driver.ts'
import type { MountPoint, VolumeDir, VolumeMount } from '../../exec/files/volume.ts'
import type { ActiveMount } from '../../model/named-volumes/active.ts'
import { stopTimeoutMsOf } from '../../model/settings/settings.ts'
import { sourceOf } from '../directories.ts'
import type { VolumeGate } from '../gate.ts'
import type { Adoption } from '../outside/adoption.ts'
import {
  findActiveMounts,
  freezeWritersAbove,
  type MountContext,
  prepareSubpath,
  syncProjectFiles,
} from '../sync/mounts.ts'
import { shiftToRange } from './id-ranges.ts'
import { copyFromImage, findImageUser } from './image-seed.ts'
import type { MountDeps } from './mount-deps.ts'
import { addMountPoints, applyStatedMode, fillIfEmpty } from './named-mounts.ts'
import { hasDirectory, innerPathsOf, narrowTo, widenTo } from './nesting.ts'
import { isShipped, mountPathOf } from './paths.ts'
import { addSubfolders } from './subfolders.ts'

/** The sources of what a function has written before it had a volume. */
export interface EarlierFiles {
  readonly adoption: Adoption
  readonly uploads: { merge(spec: FnSpec, dir: string, gate: VolumeGate): Promise<void> }
}

export interface MountOptions extends Pick<MountContext, 'isUnstored'> {
  /** Omitted for a copy. */
  readonly earlier?: EarlierFiles
}

/** `dir` is the directory of an epoch, or a copy. Rejects with `FndError`. */
export async function mountOf(
  deps: MountDeps,
  spec: FnSpec,
  dir: string,
  gate: VolumeGate,
  { earlier, isUnstored }: MountOptions,
): Promise<VolumeMount> {
  const pass = gate.pass(spec.fnName, stopTimeoutMsOf(spec), spec.volume)
  const hash = /^bundle:(.*)/.exec(spec.image)?.[1]
  const bundle = hash === undefined ? undefined : await deps.cluster.replicator.ensure(hash)
  const dirs = (spec.volume?.paths ?? []).map(path => ({
    volumePath: path,
    path: mountPathOf(bundle, path),
    source: sourceOf(dir, path),
    hasSeed: bundle === undefined ? spec.isService === true : isShipped(bundle, path),
  }))
  const named = (await findActiveMounts(deps, spec)).map(mount => ({
    ...mount,
    path: mount.target,
    source: join(sourceOf(dir, mount.dir), mount.subpath ?? ''),
  }))
  const uid = uidOf(deps, spec)
  const isRoot = process.geteuid?.() === 0
  const prepare = async (one: (typeof dirs)[number], owner: number) => {
    // The sources of a directory's content, in the order of their precedence: the volume itself,
    // the processes that ran without it, and the project.
    if (!gate.isUsedBy(spec.fnName)) narrowTo(dir, one.volumePath)
    await earlier?.adoption.adopt(spec.volume?.name ?? '', one.volumePath)
    if (!existsSync(one.source)) {
      if (one.hasSeed) await seed(deps, spec, dir, one)
      await makeDir(one.source, 0o755)
    }
    if (!gate.isUsedBy(spec.fnName)) widenTo(dir, one.volumePath)
    const stats = lstatSync(one.source)
    if (stats.uid !== owner && !hasOwnUser(deps, spec) && isRoot)
      await deps.dirs.run('changeOwner', one.source, owner)
    if (hash === undefined && spec.isService) await takeFromProcess(deps, spec, one.source)
    // The daemon may map uids, so let everyone write. Only fnd can enter the parent directory.
    if (hash === undefined && !spec.isService && (stats.mode & 0o777) === 0o755)
      chmodSync(one.source, 0o777)
  }
  const prepareAll = async (others: readonly MountPoint[]) => {
    let owner = uid
    if (hash === undefined && isRoot) {
      const { engine } = deps.exec.docker
      // The daemon may have restarted with other offsets, so a service asks it at each start. That
      // would be too slow for a function.
      const { idOffsets } = await (spec.isService ? engine.rereadFacts() : engine.facts())
      if (!gate.hasWriters) await shiftToRange(deps.dirs, dir, idOffsets)
      owner += idOffsets.uid
    }
    for (const one of dirs) await prepare(one, owner)
    if (named.length > 0) await earlier?.uploads.merge(spec, dir, gate)
    const points = [...dirs, ...named, ...others]
    await prepareNamed(deps, { spec, dir, gate, points, isUnstored }, named)
  }
  return {
    dirs: [...dirs, ...named],
    uid,
    start: (start, others = []) =>
      pass(async () => {
        // The preparation may change files, even if the start then fails.
        gate.wasUsed = true
        await using _ = await freezeWritersAbove(gate, named)
        await prepareAll(others).catch(cause =>
          Promise.reject(operationalError(cause, 'volume-failed')),
        )
        return await start()
      }),
  }
}

async function prepareNamed(
  deps: MountDeps,
  context: MountContext,
  named: readonly (ActiveMount & VolumeDir)[],
): Promise<void> {
  const { spec, dir, gate, points } = context
  for (const one of named) await syncProjectFiles(deps, context, one)
  for (const one of named.filter(({ syncedPath }) => syncedPath === undefined)) {
    // A reader must not put its image's files into the folder of another service.
    if (prepareSubpath(dir, one) || (one.subpath !== undefined && one.isReadOnly)) continue
    await fillIfEmpty({ dirs: deps.dirs, docker: deps.exec.docker, gate, dir }, spec, one)
    if (!one.isReadOnly) await takeFromProcess(deps, spec, one.source)
    await applyStatedMode(deps.exec.docker, spec, one)
  }
  // Subpaths are checked last, because the project and the image can bring links too.
  const files = named.filter(one => prepareSubpath(dir, one)).map(({ path }) => path)
  await addSubfolders(deps, context, named)
  await addMountPoints(
    gate,
    named.filter(({ path }) => !files.includes(path)),
    points.map(point => (files.includes(point.path) ? { ...point, isFile: true } : point)),
  )
}

/**
 * Gives the files to the image's user if the service ran as a process before, with a uid that no
 * image knows.
 */
async function takeFromProcess(
  { exec, dirs }: MountDeps,
  spec: FnSpec,
  dir: string,
): Promise<void> {
  if (lstatSync(dir).uid !== exec.driver.volumeUid(spec.volume?.name ?? '')) return
  await dirs.run('changeOwner', dir, (await findImageUser(exec.docker, spec)).uid)
}

/** Whether the function is a container whose user is chosen by its image or its entry point. */
export function hasOwnUser({ exec, config }: MountDeps, spec: FnSpec): boolean {
  return !exec.driver.takes(spec.image) && !isConfined(spec, config.docker)
}

function uidOf({ exec }: MountDeps, { image, volume }: FnSpec): number {
  const ownUid = process.geteuid?.() ?? 0
  if (!exec.driver.takes(image)) return ownUid || containerUid
  if (exec.driver.isolation().level === 'process') return ownUid
  return exec.driver.volumeUid(volume?.name ?? '')
}

/** A new volume begins with what the code has at its path, except where inner paths will go. */
async function seed(
  { dirs, cluster, exec }: MountDeps,
  spec: FnSpec,
  dir: string,
  { path, source, volumePath }: VolumeDir & { readonly volumePath: string },
): Promise<void> {
  await using scratch = dirs.scratch(dir)
  const hash = /^bundle:(.*)/.exec(spec.image)?.[1]
  const code = join(scratch.dir, 'code')
  const draft = hash === undefined ? code : join(code, path)
  if (hash !== undefined) await cluster.replicator.copy(hash, code)
  else await copyFromImage(exec.docker, { spec, path, draft, dirs })
  for (const inner of innerPathsOf(dir, volumePath))
    if (hasDirectory(draft, inner)) await dirs.run('removeTree', join(draft, inner))
  await dirs.run('syncFileSystem', scratch.dir)
  await rename(draft, source)
  await fsyncDir(dirname(source))
}
