/** Waiting on an injected clock. These allocate, so they are not for the call path. */
import type { TimerClock } from './clock.ts'

export function sleep(clock: TimerClock, ms: number): Promise<void> {
  return new Promise(resolve => clock.after(ms, resolve))
}

/** Lets pending I/O run. */
export function nextTurn(clock: TimerClock): Promise<void> {
  return new Promise(resolve => clock.soon(resolve))
}

/** Settles like `work`, or resolves with undefined after `ms`. It leaves no timer behind. */
export async function withTimeout<T>(
  clock: TimerClock,
  work: Promise<T> | undefined,
  ms: number,
): Promise<T | undefined> {
  const timeout = Promise.withResolvers<undefined>()
  const cancel = clock.after(ms, () => timeout.resolve(undefined))
  try {
    return await Promise.race([work, timeout.promise])
  } finally {
    cancel()
  }
}

/** Like `withTimeout`, for work without a result. */
export async function resolvesWithin(
  clock: TimerClock,
  work: Promise<unknown>,
  ms: number,
): Promise<boolean> {
  const done = work.then(() => true)
  return (await withTimeout(clock, done, ms)) ?? false
}

/** Resolves with true when `isMet` holds, or with false if it still does not after the timeout. */
export async function pollUntil(
  clock: TimerClock,
  isMet: () => boolean | Promise<boolean>,
  { pollMs, timeoutMs = Infinity }: { readonly pollMs: number; readonly timeoutMs?: number },
): Promise<boolean> {
  const deadlineMs = clock.monotonicMs() + timeoutMs
  for (; ; await sleep(clock, pollMs)) {
    const result = isMet()
    // After a synchronous check, the timer starts before anything else can advance the clock.
    if (typeof result === 'boolean' ? result : await result) return true
    if (clock.monotonicMs() >= deadlineMs) return false
  }
}

/** Resolves when the signal fires. */
export function abortOf(signal: AbortSignal): Promise<undefined> {
  return new Promise(resolve =>
    signal.aborted
      ? resolve(undefined)
      : signal.addEventListener('abort', () => resolve(undefined), { once: true }),
  )
}
