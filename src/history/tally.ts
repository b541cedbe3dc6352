import { bucketCount, bucketOf, type Figures } from './figures.ts'

/** One function's figures in the current minute. Counting a call allocates nothing. */
export class Tally {
  readonly appId: string
  calls = 0
  errors = 0
  coldStarts = 0
  waitMs = 0
  waitMsMax = 0
  queueFailures = 0
  queueDepth = 0
  rateLimited = 0
  lastError = ''
  lastErrorMs = 0
  #lookUpException: (() => string | undefined) | undefined
  #latency: Uint32Array | undefined
  #versionErrors: Map<number, number> | undefined

  constructor(appId: string) {
    this.appId = appId
  }

  countCall(latencyMs: number, waitMs: number): void {
    this.calls += 1
    this.waitMs += waitMs
    if (waitMs > this.waitMsMax) this.waitMsMax = waitMs
    this.#latency ??= new Uint32Array(bucketCount)
    const bucket = bucketOf(latencyMs)
    this.#latency[bucket] = (this.#latency[bucket] ?? 0) + 1
  }

  countError(error: string, nowMs: number, lookUpException?: () => string | undefined): void {
    this.errors += 1
    this.lastError = error
    this.lastErrorMs = nowMs
    this.#lookUpException = lookUpException
  }

  /** Attributes an error that `countError` has counted. */
  countErrorOf(version: number): void {
    this.#versionErrors ??= new Map()
    this.#versionErrors.set(version, (this.#versionErrors.get(version) ?? 0) + 1)
  }

  get figures(): Figures {
    const latency: number[] = []
    for (let bucket = 0; bucket < bucketCount; bucket += 1) {
      const count = this.#latency?.[bucket] ?? 0
      if (count > 0) latency.push(bucket, count)
    }
    const { appId, ...counts } = this as Tally
    const versionErrors = [...(this.#versionErrors ?? [])].sort(([a], [b]) => a - b).flat()
    return { ...counts, lastException: this.#lookUpException?.() ?? '', latency, versionErrors }
  }
}
