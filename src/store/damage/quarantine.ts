/** Keeps the damaged rows of state.db from being used, while the other rows are. */
import type { Row, Rows } from '../state/rows.ts'
import type { DamagedRow } from '../state/sums.ts'
import { refusalOf } from './damage.ts'
import { ownerOf, type StateDamage } from './state-check.ts'

/** A query that meets a damaged row of these tables leaves it out. With others it fails. */
const omittedTables = [
  'audit',
  'join_tokens',
  'secrets',
  'token_hosts',
  'tokens',
  'triggers',
  'version_authors',
]
/** A function does not start without its rows in these tables. */
const runTables = ['apps', 'fns', 'registries', 'secrets', 'versions']
const routeTables = ['apps', 'fns', 'triggers']

export class Quarantine {
  damage: readonly StateDamage[] = []

  /** Queries throw `FndError` `data-damaged` instead of returning a damaged row. */
  guard(rows: Rows): Rows {
    return this.#filter(rows, (_row, damage) => {
      throw refusalOf(damage)
    })
  }

  /** For the route table, which keeps damaged functions so that they do not count as deleted. */
  blank(rows: Rows): Rows {
    return this.#filter(rows, row => ({ ...row, config: '{}', annotations: '{}' }))
  }

  /** Throws `FndError` `data-damaged` if a row of the function, or of its app, is damaged. */
  throwIfDamaged(appId: string, fnId = ''): void {
    for (const damage of this.damage) {
      const { table = '', key = '', row } = damage.source ?? {}
      if (!runTables.includes(table)) continue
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

  #filter(rows: Rows, replace: (row: Row, damage: StateDamage) => Row): Rows {
    const check = (row: Row): Row[] => {
      const damage = this.damage.find(({ source }) => source && isSame(source, row))
      if (damage === undefined) return [row]
      return omittedTables.includes(damage.source?.table ?? '') ? [] : [replace(row, damage)]
    }
    return {
      get: (sql, ...values) => {
        const row = rows.get(sql, ...values)
        return row === undefined || this.damage.length === 0 ? row : check(row)[0]
      },
      all: (sql, ...values) => {
        const found = rows.all(sql, ...values)
        return this.damage.length === 0 ? found : found.flatMap(check)
      },
    }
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
