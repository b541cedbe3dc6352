/** The numbers of an app's databases, as connections and commands read them. */
import type { Bytes } from '../store/redis/codec.ts'

export const databaseCount = 16
/** The command version from which every node knows databases other than 0, and keyspace events. */
export const databasesSince = 13

export const upgradeAdvice = 'a newer fnd on every node; see fnd nodes'
export const notUpgraded = `ERR databases other than 0 need ${upgradeAdvice}`

/** Returns the number of a database, or the text of Redis's error. */
export function parseDatabase(text: Bytes): number | string {
  if (!/^(?:0|-?[1-9]\d{0,17})$/.test(text)) return 'value is not an integer or out of range'
  const number = Number(text)
  if (number !== (number | 0)) {
    return 'value is out of range, value must between -2147483648 and 2147483647'
  }
  return number >= 0 && number < databaseCount ? number : 'DB index is out of range'
}

/** A key together with its database. Watches and waiters know keys by this name. */
export function qualifiedKey(database: number, key: Bytes): Bytes {
  return String.fromCharCode(database) + key
}

export function splitQualifiedKey(qualified: Bytes): [database: number, key: Bytes] {
  return [qualified.charCodeAt(0), qualified.slice(1)]
}
