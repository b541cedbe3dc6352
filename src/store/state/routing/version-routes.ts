/**
 * Routes to single versions of functions, with the id `<function id>@v<number>`. The versions of a
 * function are read at the first call that needs one, and follow its changes from then on.
 */

import { hasPrivatePorts } from '../../../model/network/private-ports.ts'
import type { Fn } from '../../../model/objects.ts'
import { hasVolume } from '../../../model/volumes/volume-settings.ts'
import { asVersion, contentOf, type Version } from '../kinds/versions/versions.ts'
import type { FnRoute, Reads } from '../state.ts'
import type { RouteTable } from './routes.ts'

type VersionReads = Pick<Reads, 'versions' | 'currentVersion' | 'splitFns'>

interface LoadedVersions {
  readonly routes: ReadonlyMap<string, FnRoute>
  /** One entry for each percent of the calls that does not go to the current version. */
  readonly slots: readonly FnRoute[]
}

/** `after` is undefined if the version was deleted. */
type Listener = (id: string, after: FnRoute | undefined, hasCanaryEnded: boolean) => void

export function versionRouteId(fnId: string, version: number): string {
  return `${fnId}@v${version}`
}

export class VersionRoutes {
  readonly #routes: RouteTable
  readonly #reads: VersionReads
  readonly #loaded = new Map<string, LoadedVersions>()
  readonly #listeners: Listener[] = []
  /** Every change makes a new function object, so no entry gets stale. */
  readonly #numbers = new WeakMap<Fn, number>()
  #split: ReadonlySet<string> = new Set()

  constructor(routes: RouteTable, reads: VersionReads) {
    this.#routes = routes
    this.#reads = reads
    this.readShares()
    routes.onChange(({ fnId }) => this.#reload(fnId))
  }

  /** Reloads which functions split their traffic. Call it when the versions table changes. */
  readShares(): void {
    this.#split = new Set(this.#reads.splitFns())
  }

  onChange(listener: Listener): void {
    this.#listeners.push(listener)
  }

  /** The route of a function, or of one version. */
  byId(id: string): FnRoute | undefined {
    const at = id.indexOf('@')
    return at < 0 ? this.#routes.fnById(id) : this.#load(id.slice(0, at))?.routes.get(id)
  }

  /**
   * The number of the version that a route runs. For a function that a deploy has not stored yet,
   * it is the number that the deploy will give it. Undefined if an old release began its rollout.
   */
  numberOf({ id, fn, rollout }: FnRoute): number | undefined {
    if (id !== undefined) return Number(id.slice(id.indexOf('@v') + 2))
    if (rollout !== undefined) return rollout.previous.version
    const number = this.#numbers.get(fn) ?? this.#findNumber(fn)
    this.#numbers.set(fn, number)
    return number
  }

  /** The current version, those with a share, and the one that serves during a rollout. */
  numbersInUse({ fn, rollout }: FnRoute): number[] {
    const used = this.#reads.versions(fn).filter(one => one.isCurrent || one.percent > 0)
    return [...used.map(one => one.number), rollout?.previous.version ?? []].flat()
  }

  #findNumber(fn: Fn): number {
    const stored = this.#routes.fnById(fn.id)?.fn
    if (stored === undefined) return 1
    const isLike = (content: Version['content']) => Bun.deepEquals(content, contentOf(fn))
    if (isLike(contentOf(stored))) return this.#reads.currentVersion(stored).number
    const [newest] = this.#reads.versions(stored) as [Version]
    return isLike(newest.content) ? newest.number : newest.number + 1
  }

  /** The versions besides the current one that have a share of the calls. */
  canariesOf(fnId: string): FnRoute[] {
    const isSplit = this.#reads.splitFns().includes(fnId)
    return isSplit ? [...new Set(this.#load(fnId)?.slots)] : []
  }

  /** The version that the next call runs in, by the shares. They wait for a rollout to finish. */
  choose(route: FnRoute): FnRoute {
    if (route.id !== undefined || !this.#split.has(route.fn.id)) return route
    if (route.rollout !== undefined || hasVolume(route) || hasPrivatePorts(route.fn)) return route
    return this.#load(route.fn.id)?.slots[Math.floor(Math.random() * 100)] ?? route
  }

  /** The version that a visitor had, if it still gets calls. 0 stands for the current one. */
  chooseAgain(route: FnRoute, version: number): FnRoute {
    if (route.id !== undefined || !this.#split.has(route.fn.id)) return route
    const slots = this.#load(route.fn.id)?.slots ?? []
    if (version === 0 && slots.length < 100) return route
    const id = versionRouteId(route.fn.id, version)
    return slots.find(slot => slot.id === id) ?? this.choose(route)
  }

  chooseById(id: string): FnRoute | undefined {
    const route = this.byId(id)
    return route && this.choose(route)
  }

  #load(fnId: string): LoadedVersions | undefined {
    const known = this.#loaded.get(fnId)
    if (known !== undefined) return known
    const current = this.#routes.fnById(fnId)
    if (current === undefined) return undefined
    const loaded = buildVersionRoutes(current, this.#reads.versions(current.fn))
    this.#loaded.set(fnId, loaded)
    return loaded
  }

  #reload(fnId: string): void {
    const before = this.#loaded.get(fnId)
    if (before === undefined) return
    this.#loaded.delete(fnId)
    const hasShare = (id: string, loaded: LoadedVersions | undefined) =>
      loaded?.slots.some(slot => slot.id === id) === true
    for (const id of before.routes.keys()) {
      const hasCanaryEnded = hasShare(id, before) && !hasShare(id, this.#load(fnId))
      for (const listener of this.#listeners) listener(id, this.byId(id), hasCanaryEnded)
    }
  }
}

function buildVersionRoutes({ app, fn }: FnRoute, versions: readonly Version[]): LoadedVersions {
  // Only the current version is kept warm.
  const {
    'fnd.io/min-instances': _,
    'fnd.io/always-on': __,
    'fnd.io/instances': ___,
    ...annotations
  } = fn.annotations
  const routes = new Map<string, FnRoute>()
  const slots: FnRoute[] = []
  for (const version of versions) {
    const { number, isCurrent, percent, createdMs } = version
    const id = versionRouteId(fn.id, number)
    const route = {
      app,
      fn: asVersion({ ...fn, annotations }, version),
      id,
      versionMs: createdMs,
    }
    routes.set(id, route)
    if (!isCurrent) slots.push(...Array<FnRoute>(percent).fill(route))
  }
  return { routes, slots }
}
