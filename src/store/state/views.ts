/** Keeps the route table and the watchers of tables up to date, also after a snapshot. */

import { reportFault } from '../../base/faults.ts'
import { backoffMs } from '../../base/time/backoff.ts'
import type { Quarantine } from '../damage/quarantine.ts'
import { runInSlices } from '../in-slices.ts'
import type { Machines } from '../machine.ts'
import type { Change } from './applied.ts'
import type { StateDb } from './db.ts'
import type { RouteTable } from './routing/routes.ts'

const retryMsMin = 50
const retryMsMax = 30_000

/** Returns the function with which to watch a table. */
export function subscribeViews(
  db: StateDb,
  routes: RouteTable,
  machine: Pick<Machines, 'afterApply'>,
  quarantine: Quarantine,
): (table: string, listener: () => void) => void {
  const watchers: TableWatcher[] = []
  db.onChanges(changes => {
    if (changes.length === 0) return
    // An update of a damaged row carries the damage. Its route stays as it was.
    const intact = changes.filter(({ id, row }) => !row || !quarantine.damageOfObject(id))
    machine.afterApply(() => routes.update(intact))
    const tables = new Set(changes.map(tableOf))
    for (const watcher of watchers) {
      if (tables.has(watcher.table)) machine.afterApply(watcher.run)
    }
  })
  db.onReset(done => {
    runInSlices(routes.reset(quarantine.blank(db.rows)), () => {
      for (const watcher of watchers) watcher.run()
      done()
    })
  })
  return (table, listener) => void watchers.push(new TableWatcher(table, listener))
}

/** A listener that fails is called again, or it would keep, for example, a revoked token. */
class TableWatcher {
  readonly table: string
  readonly #listener: () => void
  #retry: Timer | undefined
  #failures = 0

  constructor(table: string, listener: () => void) {
    this.table = table
    this.#listener = listener
  }

  readonly run = (): void => {
    clearTimeout(this.#retry)
    try {
      this.#listener()
      this.#failures = 0
    } catch (cause) {
      reportFault(cause, { operation: `reacting to a change of ${this.table}` })
      this.#failures += 1
      this.#retry = setTimeout(this.run, backoffMs(this.#failures, retryMsMin, retryMsMax)).unref()
    }
  }
}

function tableOf(change: Change): string {
  return change.kind === 'table' ? change.id : `${change.kind}s`
}
