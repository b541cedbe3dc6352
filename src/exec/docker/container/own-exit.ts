/**
 * Tells a program that has done its work from one that was told to stop. Many programs exit with 0
 * on SIGTERM, which the daemon sends to every container when it restarts or the machine shuts down.
 */
import { uptime } from 'node:os'
import { text } from 'node:stream/consumers'
import { tryParseJson } from '../../../base/parse/json-text.ts'
import { fieldsOf } from '../../../base/shape.ts'
import type { Engine } from '../daemon/engine.ts'
import { isOperational } from '../daemon/failures.ts'

/** The daemon may record an exit a moment after it has reported it. */
const recordingMs = 250
/** A signal that was sent longer before the exit, as for a reload, is not its cause. */
const signalAgeMsMax = 600_000

/**
 * Whether the container exited by itself, without a signal from the daemon. False if the daemon
 * cannot tell, so that the service is started again.
 */
export async function hasExitedUnasked(
  engine: Engine,
  containerId: string,
  exitedMs: number,
): Promise<boolean> {
  try {
    // Podman may keep no events, but it also has no daemon whose restart would stop containers.
    if ((await engine.facts()).isPodman) return exitedMs > Date.now() - uptime() * 1000
    const query = {
      since: (exitedMs - signalAgeMsMax) / 1000,
      until: (Date.now() + recordingMs) / 1000,
      filters: { container: [containerId] },
    }
    const lines = await engine.request(async docker => text(await docker.getEvents(query)))
    const all = lines.split('\n').map(line => fieldsOf(tryParseJson(line)).Action)
    // A kept container also has the events of its earlier runs.
    const actions = all.slice(all.lastIndexOf('start') + 1)
    // A daemon that has restarted since the exit has no events of it.
    return actions.includes('die') && !actions.includes('kill')
  } catch (cause) {
    if (!isOperational(cause)) throw cause
    return false
  }
}
