/** The functions that mount each volume. */

import { hasVolume, volumeNameOf } from '../model/volumes/volume-settings.ts'
import type { FnRoute } from '../store/state/state.ts'

export class VolumeMembers {
  /** By `app/function`, which also names the volume that holds the function's `--volume` paths. */
  readonly routes = new Map<string, FnRoute>()
  #byVolume: Map<string, FnRoute[]> | undefined

  /** The lists keep their identity until a function changes. */
  get byVolume(): ReadonlyMap<string, readonly FnRoute[]> {
    this.#byVolume ??= Map.groupBy(this.routes.values(), volumeNameOf)
    return this.#byVolume
  }

  of(volume: string): readonly FnRoute[] {
    return this.byVolume.get(volume) ?? []
  }

  /** Returns whether the change concerns a volume. */
  update(before: FnRoute | undefined, after: FnRoute | undefined): boolean {
    const [old, route] = [before, after].map(one => (one && hasVolume(one) ? one : undefined))
    if (old === undefined && route === undefined) return false
    // One batch can delete a function and create another of its name.
    if (old && this.routes.get(keyOf(old))?.fn.id === old.fn.id) this.routes.delete(keyOf(old))
    if (route) this.routes.set(keyOf(route), route)
    this.#byVolume = undefined
    return true
  }
}

function keyOf({ app, fn }: FnRoute): string {
  return `${app.name}/${fn.name}`
}
