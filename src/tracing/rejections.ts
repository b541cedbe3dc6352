/**
 * A collector names the spans that it rejects in a successful response. OpenTelemetry's exporter
 * passes that only to its diagnostic logger, immediately before it reports the success.
 */
import { DiagLogLevel, diag } from '@opentelemetry/api'

export interface Rejection {
  readonly count: number
  readonly reason: string
}

const reasonLengthMax = 300

let latest: Rejection | undefined

function noteWarning(message: string, json: unknown): void {
  if (!message.startsWith('Received Partial Success')) return
  const { rejectedSpans, errorMessage = '' } = JSON.parse(String(json))
  const count = Number(rejectedSpans)
  // Without rejected spans, the response is only advice.
  if (count > 0) latest = { count, reason: String(errorMessage).slice(0, reasonLengthMax) }
}

export function listenForRejections(): void {
  const ignore = () => undefined
  const logger = { warn: noteWarning, error: ignore, info: ignore, debug: ignore, verbose: ignore }
  diag.setLogger(logger, { logLevel: DiagLogLevel.WARN, suppressOverrideMessage: true })
}

/** Must be called synchronously in the exporter's callback. */
export function takeRejection(): Rejection | undefined {
  const rejection = latest
  latest = undefined
  return rejection
}
