/** Finds the code of a route, and builds the spec that its calls run on. */

import { served } from '../../model/deploys/rollout.ts'
import { imageServiceOf } from '../../model/images/service.ts'
import { anyArchitecture } from '../../model/images/stored-image.ts'
import type { WithDroppedRule } from '../../model/manifests/dropped-rule.ts'
import { anyNode, nodeRangeOf } from '../../model/manifests/on-node.ts'
import { serviceDefaults } from '../../model/manifests/service.ts'
import { isFinished } from '../../model/services/finished.ts'
import { spreadCountOf, spreadSince } from '../../model/services/instance-count.ts'
import { isStopped } from '../../model/services/stopped.ts'
import { fnSettings } from '../../model/settings/settings.ts'
import { withLentMounts } from '../../model/volumes/volume-settings.ts'
import type { Store } from '../../store/replica.ts'
import type { PlannedFn, Secret } from '../../store/state/kinds/secrets/secrets.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { FnSpec } from '../driver.ts'
import { siteSpecOf } from '../static/spec.ts'
import { hasOwnRedisUrl } from './secrets.ts'
import { specOf } from './spec.ts'

const bundlePrefix = 'bundle:'

/** Undefined for a function that runs from an image. */
export function bundleHashOf({ fn, rollout }: FnRoute): string | undefined {
  const { image } = rollout?.previous ?? fn
  return image.startsWith(bundlePrefix) ? image.slice(bundlePrefix.length) : undefined
}

interface SpecSources {
  readonly store: Store
  readonly replicator: { ensure(hash: string): Promise<unknown> }
}

/** For a route with a rollout, all methods describe the version from before the change. */
export class Specs {
  readonly #cluster: SpecSources
  readonly #pauseAfterMs: number
  /** By function id. */
  readonly #lentPaths = new Map<string, readonly string[]>()

  constructor(cluster: SpecSources, pauseAfterMs: number) {
    this.#cluster = cluster
    this.#pauseAfterMs = pauseAfterMs
  }

  isLocal(route: FnRoute): boolean {
    return bundleHashOf(route) === undefined || this.#manifestOf(route) !== undefined
  }

  /** Resolves once the code is local. Rejects with `FndError`. */
  async fetch(route: FnRoute): Promise<void> {
    const hash = bundleHashOf(route)
    if (hash !== undefined) await this.#cluster.replicator.ensure(hash)
  }

  isService(route: FnRoute): boolean {
    return this.#manifestOf(route)?.kind === 'service'
  }

  isStatic(route: FnRoute): boolean {
    return this.#manifestOf(route)?.kind === 'static'
  }

  /** Like `isStatic`, on a node that may lack the code. False if that cannot be fetched now. */
  async isStaticOnceFetched(route: FnRoute): Promise<boolean> {
    if (this.#manifestOf(route) === undefined) await Promise.allSettled([this.fetch(route)])
    return this.isStatic(route)
  }

  /** Whether the code may be served only to callers with a credential. */
  hasDroppedRule(route: FnRoute): boolean {
    return (this.#manifestOf(route) as WithDroppedRule | undefined)?.droppedRule !== undefined
  }

  /** False for a service that has only workers. */
  takesRequests(route: FnRoute): boolean {
    const manifest = this.#manifestOf(route)
    return manifest?.kind !== 'service' || 'web' in manifest.processes
  }

  needsInstances(route: FnRoute): boolean {
    if (isStopped(route.fn) || isFinished(route.fn)) return false
    return this.takesRequests(route) && !this.isStatic(route)
  }

  /** See `spreadCountOf` of the model. */
  spreadCountOf(route: FnRoute): number | undefined {
    const count = spreadCountOf(served(route).fn)
    return count && this.#cluster.store.state.clusterVersion() >= spreadSince ? count : undefined
  }

  of(route: FnRoute): FnSpec {
    return { ...this.#build(route), version: this.#cluster.store.versions.numberOf(route) }
  }

  #build(route: FnRoute): FnSpec {
    const { app, fn, id } = this.#withLentPaths(route)
    const hash = bundleHashOf(route)
    const manifest = this.#manifestOf(route)
    if (manifest?.kind === 'static') {
      const spec = specOf(app, fn, { routeId: id }, { concurrency: 1, pauseAfterMs: Infinity })
      return { ...spec, staticSite: siteSpecOf(app, fn, hash ?? '') }
    }
    const settings = {
      ...fnSettings(fn.annotations),
      routeId: id,
      spreadCount: this.spreadCountOf(route),
      ...this.#rowsOf(route),
    }
    const isService = manifest?.kind === 'service'
    const own = manifest && 'concurrency' in manifest ? manifest.concurrency : undefined
    const plain = specOf(app, fn, settings, {
      concurrency: isService ? serviceDefaults.concurrency : (own ?? 1),
      isService,
      pauseAfterMs: this.#pauseAfterMs,
    })
    if (hash === undefined) return { ...plain, architecture: this.#architectureOf(plain) }
    // Another key replaces the instances that may have loaded damaged code.
    const replacedMs = this.#cluster.store.bundles.replacedMs(hash)
    const spec = replacedMs === undefined ? plain : { ...plain, key: `${plain.key}-${replacedMs}` }
    if (spec.service?.runtime !== 'node') return spec
    // Until its code is local, a function with the runtime `node` is taken to need any Node.
    const nodeRange = manifest === undefined ? anyNode : nodeRangeOf(fn, manifest)
    return nodeRange === undefined ? spec : { ...spec, nodeRange }
  }

  /**
   * The files of the version from before a rollout have moved into this path of the new version's
   * volume. On this node, that version mounts the path too for as long as the rollout has a row.
   */
  lendVolumePath(fnId: string, path: string): void {
    const { routes } = this.#cluster.store
    if (routes.fnById(fnId)?.rollout === undefined) return
    const lent = this.#lentPaths.get(fnId)
    this.#lentPaths.set(fnId, [...new Set([...(lent ?? []), path])])
    if (lent !== undefined) return
    const unsubscribe = routes.onChange(change => {
      if (change.fnId !== fnId || change.after?.rollout !== undefined) return
      this.#lentPaths.delete(fnId)
      unsubscribe()
    })
  }

  #architectureOf({ layers }: FnSpec): string {
    const manifest = layers ? this.#cluster.store.bundles.get(layers)?.manifest : undefined
    return manifest?.kind === 'image' ? manifest.architecture : anyArchitecture
  }

  #withLentPaths(route: FnRoute): FnRoute {
    const previous = served(route)
    const lent = route.rollout && this.#lentPaths.get(route.fn.id)
    if (lent === undefined) return previous
    const annotations = withLentMounts(previous.fn.annotations, route.fn.annotations, lent)
    return { ...previous, fn: { ...previous.fn, annotations } }
  }

  /** What instances depend on besides the rows of their app and function. */
  #rowsOf(route: FnRoute) {
    const { state } = this.#cluster.store
    const { app, fn } = served(route)
    const previous = route.rollout?.previous
    const secrets = previous ? state.previousSecrets(fn.id) : this.#secretsOf(fn)
    const redis = previous ? previous.redis : state.redisApp(app.id)?.sealed
    return {
      secrets,
      redis: hasOwnRedisUrl(app, fn, secrets) ? undefined : redis,
      restarts: previous?.restarts ?? state.restarts(fn.id),
    }
  }

  #secretsOf({ id, appId, plannedSecrets }: PlannedFn): Secret[] {
    const { state } = this.#cluster.store
    if (plannedSecrets === undefined) return state.secretsFor(appId, id)
    return [...state.secrets({ appId, fnId: '' }), ...plannedSecrets]
  }

  #manifestOf(route: FnRoute) {
    const hash = bundleHashOf(route)
    if (hash === undefined) return imageServiceOf(route.rollout?.previous ?? route.fn)
    return this.#cluster.store.bundles.get(hash)?.manifest
  }
}
