/** Finds the trigger for an address: by exact source, by path pattern, or by host name. */

import type { Trigger } from '../../../model/objects.ts'
import { type Host, wildcardOf } from '../../../model/routing/hosts.ts'
import { methodsOverlap } from '../../../model/routing/methods.ts'
import {
  type Pattern,
  PatternTree,
  parametersOf,
  patternOf,
  wholePattern,
} from '../../../model/routing/patterns.ts'
import { triggerSettings } from '../../../model/settings/settings.ts'

/** A trigger with its methods, parsed once from its annotations. */
interface TriggerEntry {
  readonly id: string
  readonly trigger: Trigger
  readonly methods: readonly string[] | undefined
  readonly redirectTo?: string | undefined
}

export interface HostClash {
  readonly host: Host
  readonly owner: Trigger
}

export type AddressClash = 'source' | HostClash

export interface FoundTrigger {
  readonly trigger: Trigger
  /** With `*`: the part of the path, as it was sent, that the pattern itself covers. */
  readonly prefix: string | undefined
  /** `id=7&name=a%20b`, `''` for none. */
  readonly parameters: string
  /** Set if the trigger only redirects this host to another name. */
  readonly redirectTo?: string | undefined
}

export class Addresses {
  /** App id → source → trigger, for triggers with a literal path and no method restriction. */
  readonly #exact = new Map<string, Map<string, Trigger>>()
  /** App id → all other triggers. */
  readonly #patterns = new Map<string, PatternTree<TriggerEntry>>()
  readonly #hosts = new Map<string, PatternTree<TriggerEntry>>()
  /** The part of `#hosts` that only redirects. */
  readonly #redirects = new Map<string, PatternTree<TriggerEntry>>()
  /** Host name → trigger id → trigger. */
  readonly #hostTriggers = new Map<string, Map<string, Trigger>>()

  put(trigger: Trigger): void {
    const { hosts, methods } = triggerSettings(trigger.annotations)
    const candidate: TriggerEntry = { id: trigger.id, trigger, methods }
    for (const host of hosts) {
      const { redirectTo } = host
      treeOf(this.#hosts, host.name).add(host.pattern, { ...candidate, redirectTo })
      if (redirectTo !== undefined) treeOf(this.#redirects, host.name).add(host.pattern, candidate)
      this.#hostTriggers.getOrInsert(host.name, new Map()).set(trigger.id, trigger)
    }
    const pattern = patternIn(trigger, methods)
    if (pattern !== undefined) return treeOf(this.#patterns, trigger.appId).add(pattern, candidate)
    const sources = this.#exact.get(trigger.appId)
    if (sources !== undefined) sources.set(trigger.source, trigger)
    else this.#exact.set(trigger.appId, new Map([[trigger.source, trigger]]))
  }

  remove(trigger: Trigger): void {
    const { id, appId, source, annotations } = trigger
    const { hosts, methods } = triggerSettings(annotations)
    for (const host of hosts) {
      removeFrom(this.#redirects, host.name, host.pattern, id)
      removeFrom(this.#hosts, host.name, host.pattern, id)
      if (this.#hosts.has(host.name)) this.#hostTriggers.get(host.name)?.delete(id)
      else this.#hostTriggers.delete(host.name)
    }
    const pattern = patternIn(trigger, methods)
    if (pattern !== undefined) return removeFrom(this.#patterns, appId, pattern, id)
    const sources = this.#exact.get(appId)
    // Another trigger may have taken the source in the same batch.
    if (sources?.get(source)?.id === id) sources.delete(source)
    if (sources?.size === 0) this.#exact.delete(appId)
  }

  exact(appId: string, source: string): Trigger | undefined {
    return this.#exact.get(appId)?.get(source)
  }

  get hasHosts(): boolean {
    return this.#hosts.size > 0
  }

  /** `path` is the raw request path below the app. */
  match(appId: string, method: string, path: string): FoundTrigger | undefined {
    return findTrigger(this.#patterns.get(appId), method, path)
  }

  matchHost(host: string, method: string, path: string): FoundTrigger | undefined {
    return (
      findTrigger(this.#hosts.get(host), method, path) ??
      findTrigger(this.#hosts.get(wildcardOf(host)), method, path)
    )
  }

  hasRedirect(host: string): boolean {
    return this.#redirects.has(host)
  }

  hostNames(): string[] {
    return [...this.#hosts.keys()]
  }

  triggersAtHost(host: string): Trigger[] {
    return [...(this.#hostTriggers.get(host)?.values() ?? [])]
  }

  hasHost(host: string): boolean {
    return this.#hosts.has(host)
  }

  /** Whether another trigger would shadow this one or be shadowed by it, and by which address. */
  clashOf(trigger: Trigger, ignoredIds?: ReadonlySet<string>): AddressClash | undefined {
    const { hosts, methods } = triggerSettings(trigger.annotations)
    const isConflicting = (candidate: TriggerEntry) =>
      candidate.id !== trigger.id &&
      !ignoredIds?.has(candidate.id) &&
      methodsOverlap(trigger.annotations, candidate.trigger.annotations)
    for (const host of hosts) {
      const owner = this.#hosts.get(host.name)?.alike(host.pattern).find(isConflicting)?.trigger
      if (owner !== undefined) return { host, owner }
    }
    const pattern = patternIn(trigger, methods)
    const below = pattern && this.#patterns.get(trigger.appId)?.alike(pattern)
    return below?.some(isConflicting) === true ? 'source' : undefined
  }
}

function patternIn(
  { source }: Trigger,
  methods: readonly string[] | undefined,
): Pattern | undefined {
  return patternOf(source) ?? (methods === undefined ? undefined : wholePattern(source))
}

function acceptsMethod({ methods }: TriggerEntry, method: string): boolean {
  if (methods === undefined || methods.includes(method)) return true
  return method === 'HEAD' && methods.includes('GET')
}

function findTrigger(
  tree: PatternTree<TriggerEntry> | undefined,
  method: string,
  path: string,
): FoundTrigger | undefined {
  if (tree === undefined) return undefined
  const entry = tree.match(path, candidate => acceptsMethod(candidate, method))
  if (entry === undefined) return undefined
  const { pattern, value } = entry
  return {
    trigger: value.trigger,
    prefix: pattern.isPrefix ? firstSegments(path, pattern.segments.length) : undefined,
    parameters: parametersOf(pattern, path),
    redirectTo: value.redirectTo,
  }
}

function firstSegments(path: string, count: number): string {
  let end = 0
  for (let left = count; left > 0 && end !== -1; left--) end = path.indexOf('/', end + 1)
  return end === -1 ? path : path.slice(0, end)
}

type Trees = Map<string, PatternTree<TriggerEntry>>

function treeOf(trees: Trees, key: string): PatternTree<TriggerEntry> {
  return trees.getOrInsertComputed(key, () => new PatternTree())
}

function removeFrom(trees: Trees, key: string, pattern: Pattern, id: string): void {
  const tree = trees.get(key)
  tree?.remove(pattern, id)
  if (tree?.isEmpty === true) trees.delete(key)
}
