/**
 * The database of one connection. ioredis and redis-cli go on after a refused `SELECT`, so a
 * connection that cannot have its database gets errors, and never the keys of database 0.
 */
import type { Bytes } from '../../store/redis/codec.ts'
import { databaseCount, notUpgraded, parseDatabase } from '../databases.ts'
import { error, ok, type Reply } from '../reply.ts'

const noDatabase = error(
  `ERR this connection's SELECT was refused; select a database from 0 to ${databaseCount - 1}`,
)

export class Selection {
  database = 0
  /** The client has selected or used a database. As in Redis, a refused `SELECT` then keeps it. */
  #isChosen = false
  #isRefused = false
  readonly #cluster: { readonly isUpgradePending: boolean }

  constructor(cluster: { readonly isUpgradePending: boolean }) {
    this.#cluster = cluster
  }

  /** The error for a command that needs the database, or undefined if it may run. */
  get refusal(): Reply | undefined {
    return this.#isRefused ? noDatabase : this.refusalFor(this.database)
  }

  refusalFor(database: number | string): Reply | undefined {
    return database !== 0 && this.#cluster.isUpgradePending ? error(notUpgraded) : undefined
  }

  /** Returns the database for a request. */
  use(): number {
    this.#isChosen = true
    return this.database
  }

  select(index: Bytes): Reply {
    const database = parseDatabase(index)
    if (typeof database === 'string') {
      this.#isRefused = !this.#isChosen
      return error(`ERR ${database}`)
    }
    this.database = database
    this.#isChosen = true
    this.#isRefused = false
    return ok
  }

  reset(): void {
    this.database = 0
    this.#isChosen = false
    this.#isRefused = false
  }
}
