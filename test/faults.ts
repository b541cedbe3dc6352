import { onFault, type Unit } from '../src/base/faults.ts'

/** Collects contained bugs. Without a collector, each of them fails the running test. */
export function collectFaults() {
  const all: (Unit & { message: string })[] = []
  const listening = onFault((cause, unit) => all.push({ ...unit, message: Object(cause).message }))
  return { all, ...listening }
}
