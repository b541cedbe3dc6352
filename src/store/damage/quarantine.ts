/** Keeps the damaged rows of state.db from being used, while the other rows are. */
import { invokeKeySetting, privateSetting } from '../../model/settings/settings.ts'
import type { DamagePolicy } from '../state/damage-policy.ts'
import { damagePolicyOf } from '../state/kinds.ts'
import type { Row, Rows } from '../state/rows.ts'
import type { DamagedRow } from '../state/sums.ts'
import { refusalOf } from './damage.ts'
import { ownerOf, type StateDamage } from './state-check.ts'

type Treatments = readonly DamagePolicy['row'][]
const omittedAlways: Treatments = ['absent']
const omittedFromLists: Treatments = ['absent', 'unlisted']
const blocking: Treatments = ['essential', 'blocks-start']
const routeTables = ['apps', 'fns', 'triggers']

export class Quarantine {
  damage: readonly StateDamage[] = []

  /** Counts the damaged rows that reads have met before a scrub did. */
  foundByReads = 0

  get blocksStart(): boolean {
    return this.damage.some(({ source }) => blocking.includes(damagePolicyOf(source?.table).row))
  }

  add(damage: StateDamage): void {
    const others = this.damage.filter(
      ({ source }) => source?.table !== damage.source?.table || source?.key !== damage.source?.key,
    )
    if (others.length === this.damage.length) this.foundByReads += 1
    this.damage = [...others, damage]
  }

  /** Queries leave a damaged row out, or throw `FndError` `data-damaged`. */
  guard(rows: Rows): Rows {
    return {
      get: (sql, ...values) => {
        const row = rows.get(sql, ...values)
        return row && this.#isUsable(row, omittedAlways) ? row : undefined
      },
      all: (sql, ...values) => {
        let found = rows.all(sql, ...values)
        if (this.damage.length === 0) return found
        // A short page would pass for the last one, so a full page is read again with spare rows.
        const limit = pageSizeOf(sql, values)
        if (found.length === limit) {
          found = rows.all(sql, ...values.slice(0, -1), limit + this.damage.length)
        }
        return found.filter(row => this.#isUsable(row, omittedFromLists)).slice(0, limit)
      },
    }
  }

  /** For the route table, which keeps damaged functions so that they do not count as deleted. */
  blank(rows: Rows): Pick<Rows, 'all'> {
    const replace = (row: Row): Row[] => {
      const table = this.#damageOf(row)?.source?.table
      if (table === undefined) return [row]
      return table === 'triggers' ? [] : [{ ...row, config: '{}', annotations: closed(row) }]
    }
    return { all: (sql, ...values) => rows.all(sql, ...values).flatMap(replace) }
  }

  /** The damage to the row of an app, a function or a trigger. */
  damageOfObject(id: string | number): StateDamage | undefined {
    return this.damage.find(
      ({ source }) => routeTables.includes(source?.table ?? '') && source?.key === `["${id}"]`,
    )
  }

  /** Throws `FndError` `data-damaged` if a row of the function, or of its app, is damaged. */
  throwIfDamaged(appId: string, fnId = ''): void {
    for (const damage of this.damage) {
      const { table = '', key = '', row } = damage.source ?? {}
      if (!damagePolicyOf(table).stopsOwner) continue
      const owner = row && ownerOf(table, row)
      // Only the key of a lost row is known.
      const ids = owner ? [owner.appId, owner.fnId] : key.split('"')
      if (ids.some(id => id !== '' && (id === appId || id === fnId))) throw refusalOf(damage)
    }
  }

  /** A route that is not found may be a damaged one. */
  throwIfRoutesAreDamaged(): void {
    const damage = this.damage.find(({ source }) => routeTables.includes(source?.table ?? ''))
    if (damage !== undefined) throw refusalOf(damage)
  }

  #isUsable(row: Row, omitted: Treatments): boolean {
    const damage = this.#damageOf(row)
    if (damage === undefined) return true
    if (omitted.includes(damagePolicyOf(damage.source?.table).row)) return false
    throw refusalOf(damage)
  }

  #damageOf(row: Row): StateDamage | undefined {
    return this.damage.find(({ source }) => source && isSame(source, row))
  }
}

/** Whether a query's result has all columns of the damaged row, or its key and no others. */
function isSame({ row, keyColumns }: DamagedRow, result: Row): boolean {
  if (row === undefined || !keyColumns.every(column => column in result)) return false
  return includes(result, row) || includes(row, result)
}

function includes(whole: Row, part: Row): boolean {
  return Object.entries(part).every(([column, value]) => whole[column] === value)
}

/** Annotations that refuse callers if the damaged ones did, since a peer would run their calls. */
function closed({ annotations }: Row): string {
  const isProtected = /fnd\.io\/(?:private|jwt-key|invoke-key)/.test(String(annotations))
  // No key has this hash.
  return isProtected
    ? JSON.stringify({ [invokeKeySetting]: '"none"', [privateSetting]: 'true' })
    : '{}'
}

/** A query for a page ends with `LIMIT ?` or `LIMIT +?`, so its last value is the page's size. */
function pageSizeOf(sql: string, values: readonly unknown[]): number {
  return /LIMIT \+?\?$/.test(sql) ? Number(values.at(-1)) : Number.POSITIVE_INFINITY
}
