/**
 * How many queued calls a web service gets at once on one node. Pure.
 *
 * The limit is the lower of two bounds, which both start low. One rises while a probe gets a prompt
 * response, and so keeps a worker free for visitors however long the calls take. The other rises
 * while the calls' own times hold, which reveals a bottleneck that a probe does not pass through,
 * such as a pool of database connections.
 */

/** A probe that is this much slower than usual has waited for a worker. */
const stallMs = 250
/** A call that was just sent must reach its worker before the probe does. */
const settleMs = 20
const probeEveryMs = 1000
const slowProbeEveryMs = 30_000
const idleProbesMax = 3
const holdMsMax = 3_600_000
const refusedHoldMs = 60_000
const samplesKept = 8
/** Smaller differences between the times of calls are noise. */
const noiseMs = 50
/** Long calls must not keep others waiting for their end, so silence raises the limit too. */
const silenceMs = 2000

export class ServiceLimit {
  #byProbes = 1
  #byDurations = 2
  /** `ended` counts the calls that have ended since, whose workers may have taken the probe. */
  #probe: { readonly sentMs: number; readonly running: number; ended: number } | undefined
  #probedMs = -Infinity
  /** The time of a probe that waits for nothing. */
  #usualProbeMs: number | undefined
  /** The probes that ran beside no queued call, but may have waited for visitors. */
  readonly #idleProbesMs: number[] = []
  /** A call must come between two such probes. */
  #isJustProbed = false
  #hadVisitors = false
  /** After a stall, the service's last worker is not taken again until then. */
  #holdUntilMs = -Infinity
  #durations: readonly number[] = []
  /** The lowest mean of `#durations` so far. */
  #baselineMs = Infinity
  #startedMs = 0
  /** The most calls that were running when one of them ended without a refusal. */
  #handledMax = 0
  #refusedInARow = 0

  /** `running` counts the queued calls that the service has now. Ask only while another waits. */
  next(running: number, hasVisitors: boolean, nowMs: number): 'admit' | 'probe' | 'wait' {
    const probe = this.#probe
    if (probe?.running === 0) return 'wait'
    if (running === 0) {
      // Only a probe of the idle service can tell a slow page from a single worker.
      const isUnexplained = this.#usualProbeMs === undefined && this.#probedMs > -Infinity
      if (!isUnexplained || this.#isJustProbed) return 'admit'
      this.#hadVisitors = hasVisitors
      return probe ? 'wait' : 'probe'
    }
    const silentMs = nowMs - this.#startedMs
    const isSilent = silentMs >= Math.max(silenceMs, 2 * meanOf(this.#durations))
    if (isSilent && running === Math.floor(this.#byDurations)) this.#byDurations += 1
    const hasRoom = running + 1 <= this.#byDurations
    // A page that takes as long as the calls shows nothing that they do not.
    if ((this.#usualProbeMs ?? 0) > Math.max(stallMs, this.#baselineMs / 2)) {
      if (hasRoom) return 'admit'
      return !probe && nowMs - this.#probedMs >= slowProbeEveryMs ? 'probe' : 'wait'
    }
    this.#lowerIfStalled(nowMs)
    if (hasRoom && running < this.#byProbes) return 'admit'
    const mayRise = hasRoom && nowMs >= this.#holdUntilMs
    const isSettled = silentMs >= settleMs || this.#areCallsBrief
    const isDue = nowMs - this.#probedMs >= (mayRise ? settleMs : probeEveryMs)
    return probe === undefined && isDue && isSettled ? 'probe' : 'wait'
  }

  callStarted(nowMs: number): void {
    this.#startedMs = nowMs
    this.#isJustProbed = false
  }

  /** `running` includes this call. */
  callEnded(durationMs: number, running: number): void {
    if (this.#probe !== undefined) this.#probe.ended += 1
    this.#handledMax = Math.max(this.#handledMax, running)
    this.#refusedInARow = 0
    // Calls that are slow even one at a time are a new kind of work.
    if (this.#byDurations < 2 && running === 1) {
      this.#durations = []
      this.#baselineMs = Infinity
    }
    const before = this.#durations
    this.#durations = [...before, durationMs].slice(-samplesKept)
    this.#baselineMs = Math.min(this.#baselineMs, meanOf(this.#durations))
    // Some calls are always long, but a queue inside the service delays even the shortest.
    const isQueueing = Math.min(...this.#durations) > 1.5 * this.#baselineMs + noiseMs
    const isSteady = before.length === 0 || durationMs <= 1.25 * meanOf(before) + noiseMs
    if (isQueueing) this.#byDurations = Math.max(1, this.#byDurations - 0.5)
    else if (isSteady && 2 * running >= this.#byDurations) this.#byDurations += 1
  }

  /**
   * A call has got 429 or 503. If the service has handled as many calls before, the cause is more
   * likely the task than the load, unless most calls are refused.
   */
  callRefused(running: number, nowMs: number): void {
    this.#refusedInARow += 1
    if (running <= this.#handledMax && this.#refusedInARow <= 2 + running / 2) return
    // The other calls have filled the service, and one worker must stay free for visitors.
    this.#byProbes = Math.max(1, Math.min(this.#byProbes, running - 2))
    if (running > 1) this.#holdUntilMs = Math.max(this.#holdUntilMs, nowMs + refusedHoldMs)
  }

  probeSent(running: number, nowMs: number): void {
    this.#probe = { sentMs: nowMs, running, ended: 0 }
    this.#probedMs = nowMs
  }

  probeEnded(hasPassed: boolean, nowMs: number): void {
    if (this.#probe === undefined) return
    const { sentMs, running, ended } = this.#probe
    const tookMs = nowMs - sentMs
    if (running === 0) {
      this.#isJustProbed = true
      const isLast = this.#idleProbesMs.push(tookMs) >= idleProbesMax
      if (isLast || (hasPassed && !this.#hadVisitors))
        this.#usualProbeMs = Math.min(...this.#idleProbesMs)
    } else if (!this.#lowerIfStalled(nowMs)) {
      if (hasPassed) this.#usualProbeMs = Math.min(this.#usualProbeMs ?? Infinity, tookMs)
      // A few of many brief calls end during every probe, even if it has waited for none.
      const awaited = Math.max(0, ended - (this.#areCallsBrief ? Math.floor(running / 10) : 0))
      if (nowMs >= this.#holdUntilMs)
        this.#byProbes = Math.max(this.#byProbes, running - awaited + 1)
    } else if (running > 1) {
      // A stall of twice the length delays twice as many visitors, each for twice as long.
      const holdMs = Math.min(holdMsMax, tookMs ** 2 / 100)
      this.#holdUntilMs = Math.max(this.#holdUntilMs, nowMs + holdMs)
    }
    this.#probe = undefined
  }

  get #areCallsBrief(): boolean {
    return this.#durations.length === samplesKept && Math.max(...this.#durations) < stallMs
  }

  #lowerIfStalled(nowMs: number): boolean {
    const probe = this.#probe
    if (!probe || nowMs - probe.sentMs <= stallMs + 2 * (this.#usualProbeMs ?? 0)) return false
    this.#byProbes = Math.max(1, Math.min(this.#byProbes, probe.running - 1))
    return true
  }
}

function meanOf(values: readonly number[]): number {
  return values.reduce((sum, one) => sum + one, 0) / Math.max(1, values.length)
}
