/** Remembers the host names that functions have had, so that a deleted site does not look well. */
import { join } from 'node:path'
import { contain } from '../base/faults.ts'
import { readTextIfExists, writePrivateFile } from '../base/files/fsync.ts'
import type { Logger } from '../base/log.ts'
import { SingleFlight } from '../base/serial.ts'
import type { Config } from '../config/config.ts'
import { wildcardOf } from '../model/routing/hosts.ts'

type SiteConfig = Pick<Config, 'dataDir' | 'domain'>

const formerNamesMax = 10_000
/** A service keeps such a name when `FND_DOMAIN` is set later. */
const defaultName = /^[^.]+\.[^.]+\.localhost$/

export class SiteNames {
  readonly #domain: string
  readonly #path: string
  readonly #log: Logger
  readonly #saving = new SingleFlight(() => this.#save())
  /** The oldest comes first. */
  #names = new Set<string>()

  constructor({ dataDir, domain }: SiteConfig, log: Logger) {
    this.#domain = domain
    this.#path = join(dataDir, 'site-names')
    this.#log = log
    try {
      this.#names = new Set(readTextIfExists(this.#path)?.split('\n'))
    } catch (err) {
      log.warn({ err }, 'cannot read the host names of deleted sites')
    }
  }

  has(name: string): boolean {
    return this.#isDefault(name) || this.#names.has(name) || this.#names.has(wildcardOf(name))
  }

  /** Takes all names that functions have now. */
  record(current: readonly string[]): void {
    const chosen = new Set(current.filter(name => !this.#isDefault(name)))
    if (chosen.isSubsetOf(this.#names)) return
    const former = [...this.#names.difference(chosen)].slice(-formerNamesMax)
    this.#names = new Set([...former, ...chosen])
    contain({ operation: 'saving host names' }, () => this.#saving.runFresh())
  }

  #isDefault(name: string): boolean {
    return name.endsWith(`.${this.#domain}`) || defaultName.test(name)
  }

  async #save(): Promise<void> {
    try {
      await writePrivateFile(this.#path, [...this.#names].join('\n'))
    } catch (err) {
      this.#log.warn({ err }, 'cannot save the host names of sites')
    }
  }
}
