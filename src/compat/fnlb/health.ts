/** The health checks of `fnd lb`. */

import { every } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { Thresholds, Upstream, Upstreams } from './upstreams.ts'

export interface HealthOptions extends Thresholds {
  readonly path: string
  readonly intervalMs: number
  readonly timeoutMs: number
  readonly versionMin: string
}

export class HealthChecks implements Disposable {
  readonly #upstreams: Upstreams
  readonly #options: HealthOptions
  readonly #log: Logger
  readonly #timer: Disposable
  /** One probe at a time for each server, so that results cannot arrive out of order. */
  readonly #probing = new Set<Upstream>()

  constructor(upstreams: Upstreams, options: HealthOptions, log: Logger) {
    this.#upstreams = upstreams
    this.#options = options
    this.#log = log
    this.#timer = every(systemClock, 'checking upstreams', options.intervalMs, () => {
      for (const upstream of upstreams.all) void this.#probe(upstream)
    })
  }

  /** Probes the servers that were just added. */
  async probeNew(): Promise<void> {
    const added = this.#upstreams.all.filter(one => one.isHealthy === undefined)
    await Promise.all(added.map(one => this.#probe(one)))
  }

  async #probe(upstream: Upstream): Promise<void> {
    if (this.#probing.has(upstream)) return
    this.#probing.add(upstream)
    const node = upstream.address
    const reason = await probeError(node, this.#options).catch((error: Error) => error.message)
    this.#probing.delete(upstream)
    const before = upstream.isHealthy
    upstream.recordProbe(reason === undefined, this.#options)
    if (upstream.isHealthy === before) return
    if (upstream.isHealthy) this.#log.info({ node }, 'node is online')
    else this.#log.warn({ node, reason }, 'node is offline')
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]()
  }
}

const bodyCharsMax = 64 * 1024

async function probeError(address: string, options: HealthOptions): Promise<string | undefined> {
  const { path, timeoutMs, versionMin } = options
  const signal = AbortSignal.timeout(timeoutMs)
  const response = await fetch(`http://${address}${path}`, { signal, redirect: 'manual' })
  let text = ''
  for await (const chunk of response.body ?? []) {
    text += Buffer.from(chunk).toString('latin1')
    if (text.length > bodyCharsMax) break
  }
  if (!response.ok) return `${path} responded with ${response.status}`
  const version = /"version"\s*:\s*"v?(\d+\.\d+\.\d+)/i.exec(text)?.[1]
  if (version === undefined) return path === '/version' ? `${path} returned no version` : undefined
  const isOld = Bun.semver.order(version, versionMin) < 0
  return isOld ? `version ${version} is below ${versionMin}` : undefined
}
