/**
 * The deliveries of this node that are not in the log yet, as when the quorum is lost. A file keeps
 * them across a restart, and memory keeps them while the disk is full.
 */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreOperational } from '../base/errors.ts'
import { readTextIfExists, writePrivateFile } from '../base/files/fsync.ts'
import type { Logger } from '../base/log.ts'
import * as is from '../base/shape.ts'
import { type Delivery, isDelivery } from '../model/warnings/webhook.ts'
import type { State } from '../store/state/state.ts'

const deliveriesMax = 100

export class UnsavedDeliveries {
  readonly #path: string
  readonly #log: Logger
  #all: readonly Delivery[] = []

  constructor(dataDir: string, log: Logger) {
    this.#path = join(dataDir, 'webhook-sent.json')
    this.#log = log
    try {
      const stored: unknown = JSON.parse(readTextIfExists(this.#path) ?? '[]')
      if (!is.array(isDelivery)(stored)) throw new TypeError('its content is malformed')
      this.#all = stored
    } catch (err) {
      log.warn({ err }, `cannot read ${this.#path}; the webhook may get a message twice`)
    }
  }

  get all(): readonly Delivery[] {
    return this.#all
  }

  add(delivery: Delivery): Promise<void> {
    return this.#replace([...this.#all, delivery].slice(-deliveriesMax))
  }

  /** Moves them to the log, for as long as that can be written. */
  async save(state: Pick<State, 'propose'>): Promise<void> {
    for (const delivery of this.#all) {
      const outcome = await state
        .propose({ type: 'webhook.delivered', delivery })
        .catch(ignoreOperational)
      if (outcome?.ok !== true) return
      await this.#replace(this.#all.slice(1))
    }
  }

  async #replace(all: readonly Delivery[]): Promise<void> {
    this.#all = all
    try {
      if (all.length === 0) await rm(this.#path, { force: true })
      else await writePrivateFile(this.#path, JSON.stringify(all))
    } catch (err) {
      this.#log.warn({ err }, `cannot write ${this.#path}; the webhook may get a message twice`)
    }
  }
}
