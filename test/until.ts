/** The one way in which tests wait for something. */

const pauseMsMax = 50

/**
 * Polls until `probe` returns something other than `undefined` or `false`, and resolves with that.
 * The timeout is generous, because tests share the machine.
 */
export async function until<T>(
  probe: () => T | undefined | false | Promise<T | undefined | false>,
  what = 'the condition holds',
  timeoutMs = 60_000,
): Promise<T> {
  const deadlineMs = performance.now() + timeoutMs
  for (let pauseMs = 1; ; pauseMs = Math.min(pauseMs * 1.5, pauseMsMax)) {
    const result = await probe()
    if (result !== undefined && result !== false) return result
    if (performance.now() > deadlineMs) {
      throw new Error(`timed out after ${timeoutMs} ms waiting until: ${what}`)
    }
    await Bun.sleep(pauseMs)
  }
}
