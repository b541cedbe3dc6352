/** Writes one JSON line for each request, in batches. */
import { join } from 'node:path'
import type { Logger } from '../base/log.ts'
import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import type { Config } from '../config/config.ts'
import { Callers } from '../gateway/forwarded.ts'
import { clientAddress } from '../http/server/request.ts'
import { type Handler, noBytes, type RawResponse, toRawResponse } from '../http/server/response.ts'
import { entryOf } from './entry.ts'
import { openFileSink, type Sink, stdoutSink } from './sinks.ts'

const batchMs = 100
const bufferedBytesMax = 4 * 1024 * 1024
const warnEveryMs = 60_000
/** A destination that hangs must not keep the node from stopping. */
const closeMsMax = 2000
/** What the server sends when a handler fails. */
const failure: RawResponse = { status: 500, lines: '', body: noBytes, length: 0 }

/** `target` is `LogsConfig.access`. Throws `StartError`. */
export async function accessLogTo(target: string, config: Config, log: Logger) {
  const path = target === 'file' ? join(config.dataDir, 'logs', 'access.log') : target
  const { isTrusted: isProxy, headers: proxyHeaders } = config.proxies
  const callers = new Callers({ isProxy, proxyHeaders, publicUrl: config.publicUrl }, clientAddress)
  const sink = target === 'stdout' ? stdoutSink : await openFileSink(path)
  return new AccessLog(sink, callers, log)
}

export class AccessLog implements AsyncDisposable {
  droppedTotal = 0
  readonly #sink: Sink
  readonly #callers: Callers
  readonly #log: Pick<Logger, 'warn'>
  #lines: string[] = []
  #bytes = 0
  #writing: Promise<void> | undefined
  #warnedMs = -Infinity

  constructor(sink: Sink, callers: Callers, log: Pick<Logger, 'warn'>) {
    this.#sink = sink
    this.#callers = callers
    this.#log = log
  }

  around(handle: Handler): Handler {
    return async request => {
      const [startedMs, sinceMs] = [Date.now(), performance.now()]
      let response = failure
      try {
        response = await toRawResponse(await handle(request))
        return response
      } finally {
        const durationMs = performance.now() - sinceMs
        this.#add(entryOf({ request, response, startedMs, durationMs }, this.#callers))
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await withTimeout(systemClock, this.#writing, closeMsMax)
  }

  #add(line: string): void {
    if (this.#bytes + line.length > bufferedBytesMax) return this.#drop(1, 'writing is too slow')
    this.#lines.push(line)
    this.#bytes += line.length
    this.#writing ??= this.#write()
  }

  async #write(): Promise<void> {
    while (this.#lines.length > 0) {
      if (this.#bytes < bufferedBytesMax / 8) await Bun.sleep(batchMs)
      const [count, bytes] = [this.#lines.length, Buffer.from(this.#lines.join(''))]
      this.#lines = []
      this.#bytes = 0
      await this.#sink(bytes).catch(({ message }: Error) => this.#drop(count, message))
    }
    this.#writing = undefined
  }

  #drop(count: number, reason: string): void {
    this.droppedTotal += count
    if (performance.now() - this.#warnedMs < warnEveryMs) return
    this.#warnedMs = performance.now()
    this.#log.warn({ reason }, 'dropping lines of the access log')
  }
}
