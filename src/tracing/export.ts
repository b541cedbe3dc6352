/**
 * Sends spans to the collector in batches. OpenTelemetry's processor drops spans and swallows
 * errors without a word, so this wraps it to count and log both.
 */
import { OTLPTraceExporter as JsonExporter } from '@opentelemetry/exporter-trace-otlp-http'
import { OTLPTraceExporter as ProtobufExporter } from '@opentelemetry/exporter-trace-otlp-proto'
import {
  BatchSpanProcessor,
  type ReadableSpan,
  type SpanExporter,
  type SpanProcessor,
} from '@opentelemetry/sdk-trace'
import type { Logger } from '../base/log.ts'
import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import type { TracingConfig } from '../config/tracing.ts'
import { listenForRejections, type Rejection, takeRejection } from './rejections.ts'

type ExportResult = Parameters<Parameters<SpanExporter['export']>[1]>[0]

/** The values of OpenTelemetry's `ExportResultCode`. */
const [success, failure] = [0, 1]
/** The exporter's own timeout restarts with every byte that arrives. */
const exportMsMax = 30_000
const lastExportMs = 2000
/** A collector that fails on and off is not reported each time. */
const quietMs = 600_000

export class SpanExport implements SpanProcessor {
  readonly counts = { exported: 0, failed: 0, dropped: 0 }
  readonly #config: TracingConfig
  readonly #log: Logger
  readonly #exporter: SpanExporter
  readonly #batches: BatchSpanProcessor
  /** Spans that wait for a batch or are being sent. */
  #pending = 0
  #isFailing = false
  #quietUntilMs = 0

  constructor(config: TracingConfig, log: Logger) {
    this.#config = config
    this.#log = log
    listenForRejections()
    const Exporter = config.protocol === 'http/json' ? JsonExporter : ProtobufExporter
    this.#exporter = new Exporter({ url: config.url, headers: { ...config.headers } })
    this.#batches = new BatchSpanProcessor({
      exporter: {
        export: (spans, done) => void this.#export(spans).then(done),
        shutdown: () => this.#exporter.shutdown(),
      },
      maxQueueSize: config.queuedSpansMax,
      scheduledDelayMillis: config.delayMs,
    })
  }

  onStart(): void {
    // Only finished spans are sent.
  }

  onEnd(span: ReadableSpan): void {
    if (this.#pending >= this.#config.queuedSpansMax) {
      this.counts.dropped += 1
      return this.#warn('spans are made faster than it takes them; see OTEL_TRACES_SAMPLER')
    }
    this.#pending += 1
    this.#batches.onEnd(span)
  }

  forceFlush(): Promise<void> {
    return this.#batches.forceFlush()
  }

  /** `#export` has already reported a failure. */
  async shutdown(): Promise<void> {
    await withTimeout(systemClock, Promise.allSettled([this.#batches.shutdown()]), lastExportMs)
  }

  async #export(spans: ReadableSpan[]): Promise<ExportResult> {
    let result: ExportResult = { code: failure, error: new Error('it did not respond in time') }
    let rejection: Rejection | undefined
    const sent = new Promise<ExportResult>(resolve =>
      this.#exporter.export(spans, given => {
        rejection = takeRejection()
        resolve(given)
      }),
    )
    const settled = sent.catch((error: Error) => ({ code: failure, error }))
    await withTimeout(
      systemClock,
      settled.then(given => {
        result = given
      }),
      exportMsMax,
    )
    this.#pending -= spans.length
    const failed =
      result.code === success ? Math.min(rejection?.count ?? 0, spans.length) : spans.length
    this.counts.failed += failed
    this.counts.exported += spans.length - failed
    if (result.code !== success) this.#warn(reasonOf(result.error))
    else if (rejection !== undefined)
      this.#warn(`it has rejected spans: ${rejection.reason || 'no reason given'}`)
    else if (this.#isFailing) {
      this.#isFailing = false
      this.#log.info('spans reach the collector again')
    }
    return result
  }

  #warn(reason: string): void {
    if (this.#isFailing || performance.now() < this.#quietUntilMs) return
    this.#isFailing = true
    this.#quietUntilMs = performance.now() + quietMs
    // The rest of the URL may hold credentials.
    const collector = new URL(this.#config.url).origin
    this.#log.warn({ collector, reason }, 'spans do not reach the collector, and are lost')
  }
}

function reasonOf(error: (Error & { code?: unknown }) | undefined): string {
  if (typeof error?.code === 'number') return `it responded with status ${error.code}`
  return error?.message || String(error?.code ?? 'unknown error')
}
