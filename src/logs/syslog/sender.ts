/**
 * Sends what functions print to the syslog receivers of their apps. Functions with the same
 * `syslog_url` share one connection; each message names its app, function and call. A function
 * never waits for syslog: messages are held, up to a bound, and dropped beyond it.
 */

import { hostname } from 'node:os'
import { FndError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { mebibyte } from '../../base/parse/size.ts'
import { systemClock } from '../../base/time/clock.ts'
import { resolvesWithin } from '../../base/time/wait.ts'
import type { FnSpec } from '../../exec/driver.ts'
import type { SyslogStats } from '../../metrics/sources.ts'
import {
  parseSyslogUrl,
  type SyslogTarget,
  syslogFormat,
  usesLineFeeds,
} from '../../model/logs/syslog-url.ts'
import type { LineCopy } from '../local/instance-output.ts'
import { SyslogEndpoint, type SyslogLimits, type SyslogShared } from './endpoint.ts'
import { bsdSyslogHead, syslogHead, syslogMessages } from './message.ts'
import { isDatagram } from './socket.ts'

export interface SyslogOptions {
  readonly logger: Logger
  readonly limits?: Partial<SyslogLimits>
  /** The CA certificates to trust; by default this machine's and Bun's. */
  readonly caCertificates?: readonly string[]
}

const limitsDefault: SyslogLimits = {
  heldBytesMax: 4 * mebibyte,
  allHeldBytesMax: 16 * mebibyte,
  connectMs: 10_000,
  checkMs: 2000,
  idleMs: 60_000,
  retryMsMin: 250,
  retryMsMax: 30_000,
  stallMs: 30_000,
  settleMs: 5000,
  datagramSocketMs: 60_000,
}
const sweepMs = 250
/** Time to send queued messages at shutdown. */
const flushMs = 1000
const flushPollMs = 10

export class SyslogSender implements AsyncDisposable {
  readonly #shared: SyslogShared
  readonly #endpoints = new Map<string, SyslogEndpoint>()
  readonly #hostname = hostname()
  #sweeping: Disposable | undefined
  #isClosed = false

  constructor(options: SyslogOptions) {
    const limits = { ...limitsDefault, ...options.limits }
    const ca = options.caCertificates
    this.#shared = {
      limits,
      socket: {
        connectMs: limits.connectMs,
        ...(ca === undefined ? {} : { caCertificates: ca }),
      },
      logger: options.logger,
      nowMs: () => performance.now(),
      counts: { heldBytes: 0, sentTotal: 0, droppedTotal: 0, failuresTotal: 0 },
    }
  }

  get stats(): SyslogStats {
    const connected = [...this.#endpoints.values()].filter(endpoint => endpoint.isConnected)
    return { ...this.#shared.counts, connections: connected.length }
  }

  /**
   * Checks that a receiver is reachable, by connecting within two seconds unless already connected.
   * A datagram socket only needs an address. Rejects with `FndError` `syslog-unavailable`.
   */
  async check(url: string): Promise<void> {
    const parsed = parseSyslogUrl(url)
    if (!parsed.ok) throw unavailable(url, parsed.reason)
    if (this.#isClosed) throw new FndError('shutting-down')
    const { checkMs } = this.#shared.limits
    try {
      const isConnected = await resolvesWithin(
        systemClock,
        this.#endpoint(parsed.target).connect(),
        checkMs,
      )
      if (!isConnected) throw new Error(`no connection in ${checkMs} ms`)
    } catch (cause) {
      if (!(cause instanceof Error)) throw cause
      throw unavailable(url, cause.message, cause)
    }
  }

  /** The sink for an instance's lines; `undefined` if its app has no syslog receiver. */
  copyFor(spec: FnSpec, instanceId: string): LineCopy | undefined {
    if (spec.syslogUrl === '') return undefined
    const parsed = parseSyslogUrl(spec.syslogUrl)
    if (!parsed.ok) {
      const about = { app: spec.appName, syslog_url: spec.syslogUrl, reason: parsed.reason }
      this.#shared.logger.warn(about, 'invalid syslog URL; output is not sent to syslog')
      return undefined
    }
    const { target } = parsed
    const streamFraming = usesLineFeeds(target) ? 'lf' : 'octets'
    const framing = isDatagram(target) ? 'datagram' : streamFraming
    const isBsd = syslogFormat(target) === 'rfc3164'
    // Local receivers expect no host name in RFC 3164, and would take it for the tag.
    const hostname = isBsd && 'path' in target ? '' : this.#hostname
    const head = (isBsd ? bsdSyslogHead : syslogHead)({ ...spec, hostname, instanceId })
    return line => this.#endpoint(target).add(syslogMessages(head, line, framing))
  }

  /** Flushes queued messages for up to a second. Later output is dropped. */
  async [Symbol.asyncDispose](): Promise<void> {
    const untilMs = this.#shared.nowMs() + flushMs
    const endpoints = [...this.#endpoints.values()]
    for (const endpoint of endpoints) endpoint.flushNow()
    while (endpoints.some(one => one.hasMessages) && this.#shared.nowMs() < untilMs) {
      await Bun.sleep(flushPollMs)
    }
    this.#isClosed = true
    this.#sweeping?.[Symbol.dispose]()
    for (const endpoint of this.#endpoints.values()) endpoint.close()
  }

  #endpoint(target: SyslogTarget): SyslogEndpoint {
    const known = this.#endpoints.get(target.url)
    if (known !== undefined) return known
    const endpoint = new SyslogEndpoint(target, this.#shared)
    this.#endpoints.set(target.url, endpoint)
    if (this.#isClosed) endpoint.close()
    else this.#sweeping ??= every(systemClock, 'sending to syslog', sweepMs, () => this.#sweep())
    return endpoint
  }

  #sweep(): void {
    for (const [url, endpoint] of this.#endpoints) {
      if (endpoint.sweep()) continue
      endpoint.close()
      this.#endpoints.delete(url)
    }
    if (this.#endpoints.size > 0) return
    // A node whose functions use no syslog is not woken for it.
    this.#sweeping?.[Symbol.dispose]()
    this.#sweeping = undefined
  }
}

function unavailable(url: string, reason: string, cause?: Error): FndError {
  return new FndError('syslog-unavailable', { detail: `${url}: ${reason}`, cause })
}
