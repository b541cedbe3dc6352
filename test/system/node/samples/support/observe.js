/** Runs the probes of a sample, and turns their results into values that can be compared. */
import { createHash } from 'node:crypto'

/** Only a probe that hangs takes this long, even on a busy machine. */
const probeMsMax = 20_000
const cleanups = []

/** Registers work for the end of the current probe. */
export function defer(cleanup) {
  cleanups.push(cleanup)
}

/**
 * Returns a sample, which runs the probes in order and names each result after its probe. A result
 * with `unexpected` means that the probe did not observe what it was written for.
 */
export function sample(probes) {
  return async function observe(setup) {
    const observations = {}
    for (const [name, probe] of Object.entries(probes)) {
      observations[name] = await runProbe(probe, setup)
      for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
    }
    return observations
  }
}

async function runProbe(probe, setup) {
  const hanging = new Promise(resolve => {
    const timer = setTimeout(resolve, probeMsMax, { unexpected: 'no result' })
    defer(() => clearTimeout(timer))
  })
  try {
    return (await Promise.race([probe(setup), hanging])) ?? { unexpected: 'no value' }
  } catch (error) {
    console.error(error)
    return { unexpected: describe(error) }
  }
}

/** Returns what programs use to tell errors apart: the name, the code, and those of the cause. */
export function describe(error) {
  const own = [error?.name, error?.code].filter(Boolean).join(' ')
  return error?.cause instanceof Error ? `${own} < ${describe(error.cause)}` : own
}

/** Describes the error of an action that must fail. */
export async function failure(action, describeError = describe) {
  try {
    await (typeof action === 'function' ? action() : action)
    return { unexpected: 'no error' }
  } catch (error) {
    return describeError(error)
  }
}

/** Like `failure`, for the cases in which Node's own versions disagree about the error. */
export function refusal(action) {
  return failure(action, () => 'refused')
}

/** Resolves with the first argument of an event. Unlike `events.once`, it ignores errors. */
export function next(emitter, event) {
  return new Promise(resolve => emitter.once(event, resolve))
}

export function digest(data) {
  return createHash('sha256').update(data).digest('hex').slice(0, 16)
}
