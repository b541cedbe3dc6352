/** Damage to the rows of the state machines (docs/decisions/0025-damage.md). */
import { FndError, StartError } from '../../base/errors.ts'
import type { Rows } from '../state/rows.ts'

export const machineFiles = { state: 'state.db', queue: 'queue.mdb', redis: 'redis.mdb' } as const
export type MachineName = keyof typeof machineFiles

export interface Damage {
  readonly machine: MachineName
  /** Names the item for the operator. */
  readonly name: string
  readonly reason: string
  /** Whether `fnd recover` can drop it and keep the rest. */
  readonly isDroppable: boolean
  /** The owner of a Redis row. */
  readonly appId?: string | undefined
}

/** The most damaged rows that are reported by name. */
export const namedMax = 20

/** Damage to the structure of a file, rather than to one row. */
export function fileDamage(machine: MachineName, reason: string): Damage {
  return { machine, name: machineFiles[machine], reason, isDroppable: machine !== 'state' }
}

export function rowDamage(machine: MachineName, key: string, reason: string): Damage {
  const name = `row ${printable(key)} of ${machineFiles[machine]}`
  return { machine, name, reason, isDroppable: true }
}

/** Adds the app to the name of a Redis row. */
export function withAppName(damage: Damage, rows: Rows): Damage {
  const app = damage.appId && rows.get('SELECT name FROM apps WHERE id = ?', damage.appId)
  return app ? { ...damage, name: `Redis data of app ${app.name} (${damage.name})` } : damage
}

/** The error for work that needs the damaged item. */
export function refusalOf({ name }: Pick<Damage, 'name'>): FndError {
  return new FndError('data-damaged', { detail: `${name}; see fnd status` })
}

export function isDamageError(error: unknown): error is FndError {
  return error instanceof FndError && error.code === 'data-damaged'
}

/** Undefined if `read` meets a damaged row, which must not hold up the others. */
export function ifIntact<T>(read: () => T): T | undefined {
  try {
    return read()
  } catch (cause) {
    if (isDamageError(cause)) return undefined
    throw cause
  }
}

/** The log is usable but the state machines are not, so a peer's snapshot can replace them. */
export class DamagedStateError extends StartError {}

/** What the operator of a node without an intact peer can do. */
export function remedyOf({ isDroppable }: Pick<Damage, 'isDroppable'>, dataDir: string): string {
  const restore = 'restore a backup with `fnd restore`'
  if (!isDroppable) return restore
  const recover = `stop fnd and run \`fnd recover --data ${dataDir}\``
  return `${recover}, which lists what is lost and keeps the rest, or ${restore}`
}

function printable(key: string): string {
  const hex = (char: string) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`
  return key.slice(0, 120).replace(/[^ -~]/g, hex)
}
