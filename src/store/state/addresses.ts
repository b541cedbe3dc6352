/** Which trigger answers at an address: by its exact source, by a pattern, or at a host's name. */

import { methodsOverlap } from './methods.ts'
import type { Trigger } from './objects.ts'
import { type Pattern, PatternTree, parametersOf, patternOf, wholePattern } from './patterns.ts'
import { triggerSettings } from './settings.ts'

/** A trigger with what its annotations say, read once. */
interface Place {
  readonly id: string
  readonly trigger: Trigger
  readonly methods: readonly string[] | undefined
}

export interface FoundTrigger {
  readonly trigger: Trigger
  /** With `*`: the part of the path, as it was sent, that the pattern itself covers. */
  readonly prefix: string | undefined
  /** `id=7&name=a%20b`, `''` for none. */
  readonly parameters: string
}

export class Addresses {
  /** App id → source → trigger, of all that stand for one path and any method. */
  readonly #exact = new Map<string, Map<string, Trigger>>()
  /** App id → all others. */
  readonly #patterns = new Map<string, PatternTree<Place>>()
  readonly #hosts = new Map<string, PatternTree<Place>>()

  put(trigger: Trigger): void {
    const { host, methods } = triggerSettings(trigger.annotations)
    const place: Place = { id: trigger.id, trigger, methods }
    if (host !== undefined) treeOf(this.#hosts, host.name).add(host.pattern, place)
    const pattern = patternIn(trigger, methods)
    if (pattern !== undefined) return treeOf(this.#patterns, trigger.appId).add(pattern, place)
    const sources = this.#exact.get(trigger.appId)
    if (sources !== undefined) sources.set(trigger.source, trigger)
    else this.#exact.set(trigger.appId, new Map([[trigger.source, trigger]]))
  }

  remove(trigger: Trigger): void {
    const { id, appId, source, annotations } = trigger
    const { host, methods } = triggerSettings(annotations)
    if (host !== undefined) removeFrom(this.#hosts, host.name, host.pattern, id)
    const pattern = patternIn(trigger, methods)
    if (pattern !== undefined) return removeFrom(this.#patterns, appId, pattern, id)
    const sources = this.#exact.get(appId)
    // Another may have taken the source in the same batch.
    if (sources?.get(source)?.id === id) sources.delete(source)
    if (sources?.size === 0) this.#exact.delete(appId)
  }

  exact(appId: string, source: string): Trigger | undefined {
    return this.#exact.get(appId)?.get(source)
  }

  get hasHosts(): boolean {
    return this.#hosts.size > 0
  }

  /** `path` as it was sent, below the app. */
  match(appId: string, method: string, path: string): FoundTrigger | undefined {
    return found(this.#patterns.get(appId), method, path)
  }

  matchHost(host: string, method: string, path: string): FoundTrigger | undefined {
    return found(this.#hosts.get(host), method, path)
  }

  hostNames(): string[] {
    return [...this.#hosts.keys()]
  }

  hasHost(host: string): boolean {
    return this.#hosts.has(host)
  }

  /** Where another trigger answers that would hide this one, or be hidden by it. */
  clashOf(trigger: Trigger, ignoredIds?: ReadonlySet<string>): 'source' | 'host' | undefined {
    const { host, methods } = triggerSettings(trigger.annotations)
    const isRival = (place: Place) =>
      place.id !== trigger.id &&
      !ignoredIds?.has(place.id) &&
      methodsOverlap(trigger.annotations, place.trigger.annotations)
    const atHost = host && this.#hosts.get(host.name)?.alike(host.pattern)
    if (atHost?.some(isRival) === true) return 'host'
    const pattern = patternIn(trigger, methods)
    const below = pattern && this.#patterns.get(trigger.appId)?.alike(pattern)
    return below?.some(isRival) === true ? 'source' : undefined
  }
}

function patternIn(
  { source }: Trigger,
  methods: readonly string[] | undefined,
): Pattern | undefined {
  return patternOf(source) ?? (methods === undefined ? undefined : wholePattern(source))
}

function takes({ methods }: Place, method: string): boolean {
  if (methods === undefined || methods.includes(method)) return true
  return method === 'HEAD' && methods.includes('GET')
}

function found(
  tree: PatternTree<Place> | undefined,
  method: string,
  path: string,
): FoundTrigger | undefined {
  if (tree === undefined) return undefined
  const entry = tree.match(path, place => takes(place, method))
  if (entry === undefined) return undefined
  const { pattern, value } = entry
  return {
    trigger: value.trigger,
    prefix: pattern.isPrefix ? firstSegments(path, pattern.segments.length) : undefined,
    parameters: parametersOf(pattern, path),
  }
}

function firstSegments(path: string, count: number): string {
  let end = 0
  for (let left = count; left > 0 && end !== -1; left--) end = path.indexOf('/', end + 1)
  return end === -1 ? path : path.slice(0, end)
}

type Trees = Map<string, PatternTree<Place>>

function treeOf(trees: Trees, key: string): PatternTree<Place> {
  const known = trees.get(key)
  if (known !== undefined) return known
  const tree = new PatternTree<Place>()
  trees.set(key, tree)
  return tree
}

function removeFrom(trees: Trees, key: string, pattern: Pattern, id: string): void {
  const tree = trees.get(key)
  tree?.remove(pattern, id)
  if (tree?.isEmpty === true) trees.delete(key)
}
