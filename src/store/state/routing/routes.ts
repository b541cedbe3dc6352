import { assert } from '../../../base/errors.ts'
import { notifyAll, reportFault, unitOfRoute } from '../../../base/faults.ts'
import { pathOf } from '../../../http/url.ts'
import type { Rollout } from '../../../model/deploys/rollout.ts'
import type { App, Fn, Trigger } from '../../../model/objects.ts'
import type { Change } from '../applied.ts'
import { appFrom } from '../kinds/apps.ts'
import { fnFrom } from '../kinds/fns.ts'
import { triggerFrom } from '../kinds/triggers.ts'
import { rolloutFrom } from '../kinds/versions/rollouts.ts'
import type { Row, SqlValue, Tx } from '../rows.ts'
import type { FnRoute, FoundRoute, Routes } from '../state.ts'
import { type AddressClash, Addresses, type FoundTrigger } from './addresses.ts'

/** A function that was added (`before` undefined), replaced, or removed (`after` undefined). */
export interface RouteChange {
  readonly fnId: string
  readonly before: FnRoute | undefined
  readonly after: FnRoute | undefined
}

export type RouteListener = (change: RouteChange) => void

/**
 * The route table: everything that the invoke path looks up, in memory. It holds every app and
 * function of the cluster; one function with its maps takes about a kilobyte.
 */
export class RouteTable implements Routes {
  #apps = new Map<string, App>()
  #appIdByName = new Map<string, string>()
  #fns = new Map<string, FnRoute>()
  #fnIdsByApp = new Map<string, Set<string>>()
  #triggers = new Map<string, Trigger>()
  #triggersByFn = new Map<string, readonly Trigger[]>()
  #addresses = new Addresses()
  #clusterVersion = 0
  readonly #listeners = new Set<RouteListener>()

  /** Reads the whole state; later changes come through `update`. */
  constructor(rows?: Pick<Tx, 'all'>) {
    if (rows !== undefined) for (const _ of this.#load(rows));
  }

  /** The command version to which the rows in this table have been migrated. */
  get clusterVersion(): number {
    return this.#clusterVersion
  }

  fnById(id: string): FnRoute | undefined {
    return this.#fns.get(id)
  }

  fnsOfApp(appId: string): FnRoute[] {
    return [...(this.#fnIdsByApp.get(appId) ?? [])].flatMap(id => this.#fns.get(id) ?? [])
  }

  appById(id: string): App | undefined {
    return this.#apps.get(id)
  }

  triggerById(id: string): Trigger | undefined {
    return this.#triggers.get(id)
  }

  hasTrigger(fnId: string): boolean {
    return this.#triggersByFn.has(fnId)
  }

  triggersOf(fnId: string): readonly Trigger[] {
    return this.#triggersByFn.get(fnId) ?? []
  }

  appByName(name: string): App | undefined {
    const id = this.#appIdByName.get(name)
    return id === undefined ? undefined : this.#apps.get(id)
  }

  appNames(): string[] {
    return [...this.#appIdByName.keys()]
  }

  /** Every status and scrape asks this. In SQLite, it would read the config of every app. */
  appsMarkedWith(key: string): string[] {
    const marked = this.#apps.values().filter(app => app.annotations[key] === 'true')
    return marked.map(app => app.name).toArray()
  }

  fnBySource(app: App, source: string): FnRoute | undefined {
    const trigger = this.#addresses.exact(app.id, source)
    return trigger === undefined ? undefined : this.#fns.get(trigger.fnId)
  }

  fnByPath(app: App, method: string, path: string): FoundRoute | undefined {
    return this.#toRoute(this.#addresses.match(app.id, method, path))
  }

  get hasHosts(): boolean {
    return this.#addresses.hasHosts
  }

  hostNames(): string[] {
    return this.#addresses.hostNames()
  }

  triggersAtHost(name: string): Trigger[] {
    return this.#addresses.triggersAtHost(name)
  }

  isHost(name: string): boolean {
    return this.#addresses.hasHost(name)
  }

  fnByHost(name: string, method: string, path: string): FoundRoute | undefined {
    return this.#toRoute(this.#addresses.matchHost(name, method, path))
  }

  redirectOf(name: string, method: string, url: string): string | undefined {
    if (!this.#addresses.hasRedirect(name)) return undefined
    return this.#addresses.matchHost(name, method, pathOf(url))?.redirectTo
  }

  addressClash(trigger: Trigger, ignoredIds?: ReadonlySet<string>): AddressClash | undefined {
    return this.#addresses.clashOf(trigger, ignoredIds)
  }

  #toRoute(found: FoundTrigger | undefined): FoundRoute | undefined {
    const route = found === undefined ? undefined : this.#fns.get(found.trigger.fnId)
    if (found === undefined || route === undefined) return undefined
    return { route, prefix: found.prefix, parameters: found.parameters }
  }

  /** Every route, for components that start after the table was built. */
  all(): Iterable<FnRoute> {
    return this.#fns.values()
  }

  /** Subscribes to changes of functions, reported after the update. Returns an unsubscriber. */
  onChange(listener: RouteListener): () => void {
    this.#listeners.add(listener)
    return () => {
      this.#listeners.delete(listener)
    }
  }

  /** Reports every existing function as new. One that the listener fails on stops no other. */
  replay(listener: RouteListener): void {
    for (const [fnId, after] of this.#fns) {
      this.#notify({ fnId, before: undefined, after }, [listener])
    }
  }

  /** Reports the existing functions, and then their changes. */
  follow(listener: RouteListener): void {
    this.replay(listener)
    this.onChange(listener)
  }

  /** Applies the changes of one batch, then notifies the listeners. */
  update(changes: readonly Change[]): void {
    const routeChanges: RouteChange[] = []
    for (const change of changes) {
      try {
        if (change.kind === 'app') this.#updateApp(change.id, change.row, routeChanges)
        else if (change.kind === 'fn') this.#updateFn(change.id, change.row, routeChanges)
        else if (change.kind === 'trigger') this.#updateTrigger(change.id, change.row)
        else if (change.kind === 'rollout') this.#putRollout(change.id, change.row, routeChanges)
        else if (change.kind === 'cluster-version') this.#clusterVersion = change.id
      } catch (cause) {
        this.#report(cause, change.id, Object(change.row).appId)
      }
    }
    // Listeners get one change for each function, since no call has seen the routes in between.
    for (const [fnId, [first]] of Map.groupBy(routeChanges, ({ fnId }) => fnId)) {
      this.#notify({ fnId, before: first?.before, after: this.#fns.get(fnId) })
    }
  }

  #notify(change: RouteChange, listeners: Iterable<RouteListener> = this.#listeners): void {
    const unit = unitOfRoute('reacting to a change of a function', change.after ?? change.before)
    notifyAll(listeners, unit, change)
  }

  /** A row that cannot be routed is left out, so that the others are served. */
  #report(cause: unknown, id: unknown, appId: unknown): void {
    const app = this.#apps.get(String(appId ?? id))?.name
    reportFault(cause, { operation: 'updating routes', app, details: { id } })
  }

  /**
   * Reloads the whole table after a snapshot install, in short iterator steps. Lookups see the old
   * table until the new one is complete. Unchanged routes keep their identity; listeners are
   * notified of the others. `update` must not be called until the iterator finishes.
   */
  *reset(rows: Pick<Tx, 'all'>): Generator<undefined, void> {
    const fresh = new RouteTable()
    yield* fresh.#load(rows)
    const old = this.#fns
    const sameApps = new Set<App>()
    for (const [id, app] of fresh.#apps) {
      const before = this.#apps.get(id)
      if (before !== undefined && isSame(before, app)) sameApps.add(app)
      yield
    }
    const routeChanges: RouteChange[] = []
    for (const [fnId, after] of fresh.#fns) {
      const before = old.get(fnId)
      const isKept =
        fresh.#clusterVersion === this.#clusterVersion &&
        before !== undefined &&
        sameApps.has(after.app) &&
        isSame(before.fn, after.fn) &&
        isSame(before.rollout, after.rollout)
      if (isKept) fresh.#fns.set(fnId, before)
      else routeChanges.push({ fnId, before, after })
      yield
    }
    for (const [fnId, before] of old) {
      if (!fresh.#fns.has(fnId)) routeChanges.push({ fnId, before, after: undefined })
      yield
    }
    this.#replaceWith(fresh)
    for (const change of routeChanges) {
      this.#notify(change)
      yield
    }
  }

  #replaceWith(other: RouteTable): void {
    this.#apps = other.#apps
    this.#appIdByName = other.#appIdByName
    this.#fns = other.#fns
    this.#fnIdsByApp = other.#fnIdsByApp
    this.#triggers = other.#triggers
    this.#triggersByFn = other.#triggersByFn
    this.#addresses = other.#addresses
    this.#clusterVersion = other.#clusterVersion
  }

  *#load(rows: Pick<Tx, 'all'>): Generator<undefined, void> {
    this.#clusterVersion = Number(rows.all('SELECT cluster_version FROM meta')[0]?.cluster_version)
    yield* this.#loadTable(pages(rows, 'apps'), row => this.#putApp(appFrom(row)))
    yield* this.#loadTable(pages(rows, 'fns'), row => this.#putFn(fnFrom(row)))
    yield* this.#loadTable(pages(rows, 'triggers'), row => this.#putTrigger(triggerFrom(row)))
    yield* this.#loadTable([rows.all('SELECT * FROM rollouts')], row =>
      this.#putRollout(String(row.fn_id), rolloutFrom(row)),
    )
  }

  *#loadTable(table: Iterable<readonly Row[]>, put: (row: Row) => void): Generator<undefined> {
    for (const page of table) {
      for (const row of page) {
        try {
          put(row)
        } catch (cause) {
          this.#report(cause, row.id, row.app_id)
        }
      }
      yield
    }
  }

  #updateApp(id: string, row: App | null, routeChanges: RouteChange[]): void {
    if (row === null) {
      const old = this.#apps.get(id)
      // The name may belong to another app by now: one batch can delete and create.
      if (old !== undefined && this.#appIdByName.get(old.name) === id) {
        this.#appIdByName.delete(old.name)
      }
      this.#apps.delete(id)
      return
    }
    this.#putApp(row)
    for (const fnId of this.#fnIdsByApp.get(id) ?? []) {
      const before = this.#fns.get(fnId)
      if (before === undefined) continue
      const after: FnRoute = { ...before, app: row }
      this.#fns.set(fnId, after)
      routeChanges.push({ fnId, before, after })
    }
  }

  #updateFn(id: string, row: Fn | null, routeChanges: RouteChange[]): void {
    const before = this.#fns.get(id)
    if (row !== null) {
      routeChanges.push({ fnId: id, before, after: this.#putFn(row) })
      return
    }
    if (before === undefined) return
    this.#fns.delete(id)
    const siblings = this.#fnIdsByApp.get(before.fn.appId)
    siblings?.delete(id)
    if (siblings?.size === 0) this.#fnIdsByApp.delete(before.fn.appId)
    routeChanges.push({ fnId: id, before, after: undefined })
  }

  #updateTrigger(id: string, row: Trigger | null): void {
    const old = this.#triggers.get(id)
    if (old !== undefined) {
      this.#addresses.remove(old)
      this.#triggers.delete(id)
      this.#listTriggers(
        old.fnId,
        this.triggersOf(old.fnId).filter(one => one !== old),
      )
    }
    if (row !== null) this.#putTrigger(row)
  }

  #putApp(app: App): void {
    this.#apps.set(app.id, app)
    this.#appIdByName.set(app.name, app.id)
  }

  #putFn(fn: Fn): FnRoute {
    const app = this.#apps.get(fn.appId)
    assert(app !== undefined, 'every function belongs to an app')
    const route: FnRoute = { app, fn, rollout: this.#fns.get(fn.id)?.rollout }
    this.#fns.set(fn.id, route)
    const siblings = this.#fnIdsByApp.get(fn.appId)
    if (siblings === undefined) this.#fnIdsByApp.set(fn.appId, new Set([fn.id]))
    else siblings.add(fn.id)
    return route
  }

  #putRollout(fnId: string, rollout: Rollout | null, routeChanges: RouteChange[] = []): void {
    const before = this.#fns.get(fnId)
    if (before === undefined) return
    const after: FnRoute = { ...before, rollout: rollout ?? undefined }
    this.#fns.set(fnId, after)
    routeChanges.push({ fnId, before, after })
  }

  #putTrigger(trigger: Trigger): void {
    this.#triggers.set(trigger.id, trigger)
    const all = [...this.triggersOf(trigger.fnId), trigger]
    this.#listTriggers(
      trigger.fnId,
      all.sort((a, b) => (a.id < b.id ? -1 : 1)),
    )
    this.#addresses.put(trigger)
  }

  #listTriggers(fnId: string, triggers: readonly Trigger[]): void {
    if (triggers.length > 0) this.#triggersByFn.set(fnId, triggers)
    else this.#triggersByFn.delete(fnId)
  }
}

const pageRowsMax = 100
const pageCharsTarget = 200_000

/** Yields all rows of a table in pages, with smaller pages for large rows. */
function* pages(
  rows: Pick<Tx, 'all'>,
  table: 'apps' | 'fns' | 'triggers',
): Generator<readonly Row[], void> {
  const sql = `SELECT * FROM ${table} WHERE id > ? ORDER BY id LIMIT ?`
  let after = ''
  for (let limit = 1; ;) {
    const page = rows.all(sql, after, limit)
    const last = page.at(-1)
    if (last === undefined) return
    yield page
    after = String(last.id)
    const chars = page.reduce((sum, row) => sum + charsOf(row.config) + charsOf(row.annotations), 0)
    limit = chars < pageCharsTarget ? Math.min(limit * 2, pageRowsMax) : Math.ceil(limit / 4)
  }
}

/** Rows have a fixed field order and sorted maps, so their JSON can be compared. */
function isSame<T extends App | Fn | Rollout | undefined>(a: T, b: T): boolean {
  return JSON.stringify(a) === JSON.stringify(b)
}

function charsOf(value: SqlValue | undefined): number {
  return typeof value === 'string' ? value.length : 0
}
