/**
 * `fnd volumes merge`. Copies the named volumes of the source row into the target row, and then
 * moves their names to the target in one log entry. The source stays in effect until then, so an
 * interrupted merge loses nothing.
 */

import { existsSync, readdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import * as is from '../../base/shape.ts'
import { shellWord } from '../../base/shell-word.ts'
import { pollUntil } from '../../base/time/wait.ts'
import { inBody, nothing } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import { newDirOf } from '../../model/named-volumes/layout.ts'
import { refusal } from '../../model/named-volumes/wanted.ts'
import { isStopped } from '../../model/services/stopped.ts'
import { routine, type VolumeSnapshot } from '../../model/volumes/volume.ts'
import { mountsOf } from '../../model/volumes/volume-settings.ts'
import { sourceOf } from '../directories.ts'
import { sizeText, totalBytes } from '../messages/texts.ts'
import { isIdMarker } from '../mounting/id-ranges.ts'
import type { NodeVolumes } from '../node-volumes.ts'
import { stateFileOf } from '../sync/state.ts'
import { namedDirsOf } from './addressing.ts'

type Copy = is.Infer<typeof isCopy>
const isCopy = is.object({
  from: is.text,
  into: is.text,
  snapshot: is.positive,
  /** Maps each directory of the source volume to its new directory in the target. */
  moves: is.record(is.text),
})

const copyMethod = new PeerMethod('volume.merge', {
  request: inBody(isCopy),
  response: nothing(),
  timeoutMs: 6 * 3_600_000,
})

interface Commands {
  snapshot(name: string, reason: typeof routine): Promise<VolumeSnapshot>
  remove(name: string): Promise<void>
}

export class Merging {
  readonly #service: NodeVolumes
  readonly #commands: Commands

  constructor(service: NodeVolumes, commands: Commands) {
    this.#service = service
    this.#commands = commands
    service.deps.cluster.handlers.register({ calls: copyMethod.serve(copy => this.#copy(copy)) })
  }

  /** `reassign` stores a function again, which assigns it to the row that now has its names. */
  async merge(
    from: string,
    into: string,
    reassign: (fnId: string) => Promise<void>,
  ): Promise<void> {
    const { view, users, deps } = this.#service
    const { peers, nodeId, clock } = deps.cluster
    if (from === into) throw refusal(`both are the volume ${from} already`)
    const snapshot = await this.#snapshotAtRest(from)
    const named = namedDirsOf(await this.#service.require(from), users.members.of(from))
    const moves = Object.fromEntries(Array.from(named, ([name, dir]) => [dir, newDirOf(name)]))
    this.#checkAllAreNamed(from, snapshot, moves)
    // `addNames` fails if an earlier merge has moved the names, whose files may be newer by now.
    await view.addNames(from, Object.fromEntries(named))
    await this.#checkFits(snapshot, into)
    const copy = { from, into, snapshot: snapshot.number, moves }
    const { home } = await this.#service.settled(into)
    await (home === nodeId ? this.#copy(copy) : copyMethod.call(peers, home, copy))
    const { sizes } = await this.#commands.snapshot(into, routine)
    const hasAll = Object.keys(snapshot.sizes).every(dir => (moves[dir] ?? '') in sizes)
    if (!hasAll || (await this.#snapshotAtRest(from)).root !== snapshot.root)
      throw refusal(`a volume changed during the copy, so ${from} stays as it was; try again`)
    const names = Array.from(named, ([name, dir]) => [name, moves[dir]])
    await view.addNames(into, Object.fromEntries(names), true)
    for (const { fn } of users.members.of(from)) await reassign(fn.id)
    const isUnused = () => users.members.of(from).length === 0
    await pollUntil(clock, isUnused, { pollMs: 50, timeoutMs: 60_000 })
    await this.#commands.remove(from)
  }

  async #snapshotAtRest(name: string): Promise<VolumeSnapshot> {
    const snapshot = await this.#commands.snapshot(name, routine)
    const running = this.#service.users.members.of(name).find(({ fn }) => !isStopped(fn))
    if (running === undefined) return snapshot
    const path = shellWord(`${running.app.name}/${running.fn.name}`)
    throw refusal(`${name} is in use; first run: fnd stop ${path}`)
  }

  #checkAllAreNamed(name: string, { sizes }: VolumeSnapshot, moves: Copy['moves']): void {
    const mounts = this.#service.users.members.of(name).flatMap(mountsOf)
    const unnamed =
      mounts.find(one => one.name === undefined)?.dir ??
      Object.keys(sizes).find(dir => !Object.hasOwn(moves, dir))
    if (unnamed === undefined) return
    throw refusal(
      `only named volumes can be merged, and ${name} also has ${unnamed}. Mount a new ` +
        `name there, or delete it with: fnd volumes rm ${shellWord(name)} ${shellWord(unnamed)}`,
    )
  }

  async #checkFits(added: VolumeSnapshot, into: string): Promise<void> {
    const { sizes } = await this.#commands.snapshot(into, routine)
    const bytes = totalBytes(sizes) + totalBytes(added.sizes)
    if (bytes <= this.#service.users.settingsOf(into).limitBytes) return
    throw refusal(`${into} would hold ${sizeText(bytes)}; first raise its --volume-size`)
  }

  async #copy({ from, into, snapshot: number, moves }: Copy): Promise<void> {
    const { dirs, view, reclaimer } = this.#service
    const home = await this.#service.homeOf(into)
    const snapshot = view.snapshot(await this.#service.require(from), number)
    await reclaimer.makeRoom(totalBytes(snapshot.sizes))
    const dir = dirs.dirOf(home.first)
    await using scratch = dirs.scratch(dir)
    await dirs.copyTo(scratch.dir, snapshot)
    await dirs.run('syncFileSystem', scratch.dir)
    const markersIn = (one: string) => readdirSync(join(one, 'files')).filter(isIdMarker)
    if (markersIn(scratch.dir).join() !== markersIn(dir).join()) {
      throw refusal(
        `the files of ${from} and ${into} belong to different userns-remap ranges; ` +
          'first run their services on one node, with fnd volumes move',
      )
    }
    const place = async () => {
      const taken = Object.values((await this.#service.require(into)).names ?? {})
      if (Object.values(moves).some(one => taken.includes(one)))
        throw refusal(`${into} has got one of the names of ${from} meanwhile`)
      for (const [former, next] of Object.entries(moves)) {
        const [source, target] = [sourceOf(scratch.dir, former), sourceOf(dir, next)]
        // An interrupted merge may have left a copy.
        if (existsSync(target)) dirs.discard(target, dir)
        if (existsSync(source)) renameSync(source, target)
        if (existsSync(stateFileOf(source))) renameSync(stateFileOf(source), stateFileOf(target))
      }
      await dirs.run('syncFileSystem', dir)
    }
    // Nothing mounts the new directories yet, so no service has to stop.
    await home.exclusively('copy', place, [])
  }
}
