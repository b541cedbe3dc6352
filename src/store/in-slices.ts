import { critical } from '../base/faults.ts'

/** How long one slice may block the event loop. */
const sliceMs = 4

/** Runs an iterator to completion, yielding to the event loop between slices. */
export function runInSlices(steps: Iterator<unknown, void>, done: () => void): void {
  const untilMs = performance.now() + sliceMs
  while (performance.now() < untilMs) {
    if (steps.next().done === true) return done()
  }
  setImmediate(critical(() => runInSlices(steps, done)))
}
