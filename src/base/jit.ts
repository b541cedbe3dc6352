import { backgroundClock } from './time/clock.ts'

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
const deferredCpuMs = 3000
const checkEveryMs = 500

/** The policy belongs to the thread, and so does the timer that ends it. */
let deferral: { readonly engine: Engine; readonly cancel: () => void } | undefined

/**
 * Compiles only the hottest code of this thread, until `resumeJit` or for the first seconds of CPU
 * time. Most code of a start or a command stops running before compiling it has paid off (decision
 * 0015).
 */
export function deferJit(engine: Engine = ownEngine): void {
  engine.scaleThresholds(deferredScale)
  const cancel = backgroundClock.repeat(checkEveryMs, () => {
    if (engine.cpuMs() >= deferredCpuMs) resumeJit()
  })
  deferral = { engine, cancel }
}

/** Gives the normal thresholds to a loop over many bytes, which is slow in the interpreter. */
export function withJit<T>(run: () => T): T {
  deferral?.engine.scaleThresholds(1)
  try {
    return run()
  } finally {
    deferral?.engine.scaleThresholds(deferredScale)
  }
}

/** A server calls this once it has started, because the code that runs from then on stays hot. */
export function resumeJit(): void {
  deferral?.engine.scaleThresholds(1)
  deferral?.cancel()
  deferral = undefined
}
