import { backgroundClock, type TimerClock } from './clock.ts'

/** The parts of the JavaScript engine that `deferJit` uses. */
export interface Engine {
  /** Multiplies the number of runs after which a function is compiled. */
  scaleThresholds(scale: number): void
  cpuMs(): number
}

const ownEngine: Engine = {
  scaleThresholds: scale => Bun.unsafe.setJITPolicy(scale),
  cpuMs() {
    const { user, system } = process.cpuUsage()
    return (user + system) / 1000
  },
}

const deferredScale = 50
const periodMs = 1000
const deferMsMax = 60_000
const busyCores = 0.5

/**
 * Compiles only the hottest code of this thread until the process is busy, or a minute old. Most
 * code of a start or a command stops running before compiling it has paid off (decision 0015).
 */
export function deferJit(clock: TimerClock = backgroundClock, engine: Engine = ownEngine): void {
  const startedMs = clock.monotonicMs()
  const sample = () => ({ ageMs: clock.monotonicMs() - startedMs, cpuMs: engine.cpuMs() })
  // The first period is not measured, because the start itself keeps a core busy.
  let before: ReturnType<typeof sample> | undefined
  engine.scaleThresholds(deferredScale)
  const cancel = clock.repeat(periodMs, () => {
    const now = sample()
    const isBusy = before && now.cpuMs - before.cpuMs > busyCores * (now.ageMs - before.ageMs)
    before = now
    if (!isBusy && now.ageMs < deferMsMax) return
    engine.scaleThresholds(1)
    cancel()
  })
}
