/** The one way in which tests wait for something. */

const pauseMsMax = 250

/**
 * Polls until `probe` returns something other than `undefined` or `false`, and resolves with that.
 * The timeout is generous, because tests share the machine.
 */
export async function until<T>(
  probe: () => T | undefined | false | Promise<T | undefined | false>,
  what = 'the condition holds',
  timeoutMs = 60_000,
): Promise<T> {
  const startedMs = performance.now()
  for (let pauseMs = 1; ; pauseMs = Math.min(pauseMs * 1.5, 50)) {
    const probedMs = performance.now()
    const result = await probe()
    if (result !== undefined && result !== false) return result
    const waitedMs = performance.now() - startedMs
    if (waitedMs > timeoutMs) {
      throw new Error(`timed out after ${timeoutMs} ms waiting until: ${what}`)
    }
    // Many probes start a process or ask every node. Slow probes and long waits poll less often.
    const probeMs = performance.now() - probedMs
    await Bun.sleep(Math.min(Math.max(pauseMs, 2 * probeMs, waitedMs / 10), pauseMsMax))
  }
}
