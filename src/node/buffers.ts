/** Sizes the budget of buffers for this node, and logs when it closes connections. */
import { budgetBytesFor, buffers } from '../base/buffers.ts'
import type { Logger } from '../base/log.ts'
import { mebibyte } from '../base/parse/size.ts'
import type { HostMemory } from '../exec/host/host-memory.ts'

interface AppNames {
  appById(id: string): { readonly name: string } | undefined
}

const logEveryMs = 60_000

/** `limitBytes` is 0 by default. Returns the function that fits the budget into the free memory. */
export function openBuffers(
  limitBytes: number,
  { usableMb, reserveMb }: HostMemory,
  apps: AppNames,
  log: Logger,
): (freeBytes: number) => boolean {
  buffers.setLimit(limitBytes || budgetBytesFor((usableMb + reserveMb) * mebibyte))
  const loggedMs = new Map<string, number>()
  buffers.onShed = (appId, connections) => {
    if (performance.now() - (loggedMs.get(appId) ?? -Infinity) < logEveryMs) return
    loggedMs.set(appId, performance.now())
    log.warn(
      { app: apps.appById(appId)?.name, connections, limit_bytes: buffers.bytesMax },
      'closed the connections that held the most buffers (FND_MAX_BUFFERS)',
    )
  }
  return freeBytes => {
    const hasFreed = buffers.fitInto(freeBytes)
    // The next reading of the host must not find the closed connections' garbage.
    if (hasFreed) Bun.gc(true)
    return hasFreed
  }
}
