/** Lets a command that is already waiting outlast an election, or a restart of its node. */
import { CliError } from '../../base/cli-error.ts'
import { sleep } from './follower.ts'

const retryMs = 250
/** How long the server may be unreachable or without a leader. */
const outageMsMax = 30_000

/**
 * Repeats `attempt` while it throws `CliError`, and throws the last one if the outage lasts too
 * long. The outage counts from `sinceMs`, by `performance.now()`. Without that, it counts from the
 * first failure, which suits a request that the server may hold for a long time.
 */
export async function outlastOutage<T>(attempt: () => Promise<T>, sinceMs?: number): Promise<T> {
  for (let startMs = sinceMs; ; await sleep(retryMs)) {
    try {
      return await attempt()
    } catch (error) {
      startMs ??= performance.now()
      if (!(error instanceof CliError) || performance.now() - startMs >= outageMsMax) throw error
    }
  }
}
