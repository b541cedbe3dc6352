/** Reports a server's state to systemd: readiness, a status line and the watchdog's pings. */

import { reportFault } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import type { Config } from '../config/config.ts'
import { readyStatusText, type ServiceConfig } from '../config/service.ts'
import { handOffTimeoutMs } from '../lb/drain.ts'
import type { ReadyCheck } from '../model/warnings/health.ts'
import { FileStore } from './file-store.ts'
import { type Notify, openNotify } from './notify.ts'
import { SocketStore } from './socket-store.ts'

const tickMs = 1000
const startingTickMs = 20
/**
 * A node that listens counts as started after this long even if it is not ready. It may be waiting
 * for a majority or for disk space, which must not hold up the boot.
 */
const readyWaitMs = 10_000
/** Time to stop the instances, take snapshots of volumes and close the store. */
const closingMs = 30_000

interface WatchedNode {
  readonly url: string
  readyChecks(): readonly ReadyCheck[]
  isOnlyNode(): boolean
  extraStopMs(): number
}

export class Systemd {
  readonly sockets: SocketStore
  readonly files: FileStore
  readonly #send: Notify
  readonly #tickMs: number
  readonly #drainMs: number
  #log: Logger | undefined
  #hasFailed = false

  constructor(notifySocket: string, service: ServiceConfig, config: Config) {
    this.#send = openNotify(notifySocket)
    this.#tickMs = Math.min(tickMs, service.watchdogMs / 3)
    this.#drainMs = handOffTimeoutMs + config.limits.drainMs
    this.sockets = new SocketStore(this.#notify, service.inherited)
    this.sockets.dropUnused(config)
    this.files = new FileStore(this.#notify, service.inherited)
    const isJoining = config.cluster.join.length > 0
    this.#notify(`STATUS=starting${isJoining ? ', or waiting to join; see the log' : ''}`)
  }

  /** Pings from the event loop, so that systemd restarts a server whose loop is stuck. */
  watch(node: WatchedNode, log: Logger): void {
    this.#log = log
    const startedMs = performance.now()
    let isStarted = false
    let shown = ''
    const report = (): void => {
      // In a cluster, refusing connections is better than holding them: clients try another node.
      const isOnlyNode = node.isOnlyNode()
      this.sockets.hold(isOnlyNode)
      const failed = node.readyChecks().filter(check => !check.ok)
      const reasons = failed.map(check => check.reason ?? check.name).join('; ')
      const status =
        failed.length === 0
          ? readyStatusText({ url: node.url, isOnlyNode })
          : `not ready: ${reasons}`
      const isDue = failed.length === 0 || performance.now() - startedMs > readyWaitMs
      const lines = ['WATCHDOG=1']
      if (status !== shown) lines.push(`STATUS=${status.replaceAll('\n', ' ')}`)
      if (isDue && !isStarted) lines.push('READY=1')
      if (lines.length > 1 || isStarted) {
        const isSent = this.#notify(lines.join('\n')) === undefined
        if (isSent) shown = status
        isStarted ||= isSent && isDue
      }
    }
    const tick = (): void => {
      try {
        report()
      } catch (cause) {
        reportFault(cause, { operation: 'reporting to systemd' })
        this.#notify('WATCHDOG=1')
      }
      setTimeout(tick, isStarted ? this.#tickMs : startingTickMs).unref()
    }
    tick()
  }

  /** Extends systemd's stop timeout to cover the drain, regardless of TimeoutStopSec. */
  prepareStop(node: WatchedNode): void {
    this.sockets.hold(node.isOnlyNode())
    const stopMs = this.#drainMs + node.extraStopMs() + closingMs
    this.#notify(`STOPPING=1\nEXTEND_TIMEOUT_USEC=${Math.ceil(stopMs) * 1000}`)
  }

  readonly #notify: Notify = (message, fd) => {
    const err = this.#send(message, fd)
    if (err !== undefined && !this.#hasFailed) this.#log?.error({ err }, 'cannot notify systemd')
    this.#hasFailed = err !== undefined && this.#log !== undefined
    return err
  }
}
