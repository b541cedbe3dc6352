/** Measures the memory and CPU use of services on all nodes, only when somebody asks. */
import * as is from '../base/shape.ts'
import { sleep } from '../base/time/wait.ts'
import { inBody, inHead } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Meter } from '../exec/memory/meter.ts'
import { isSystemError } from '../linux/errors.ts'
import type { WireServiceUsage } from '../wire/services.ts'

/** Processes report their CPU time in steps of 10 ms, which is 2 % of this. */
const sampleMs = 500

const isSample = is.object({
  fnId: is.text,
  type: is.text,
  memoryBytes: is.number,
  cores: is.number,
})
type Sample = is.Infer<typeof isSample>

const usageMethod = new PeerMethod('services.usage', {
  request: inHead(is.object({ appId: is.optional(is.text) })),
  response: inBody(is.array(isSample)),
  timeoutMs: sampleMs + 1500,
})

export type ReadUsage = (
  appId: string | undefined,
) => Promise<{ items: WireServiceUsage[]; missing_nodes: number[] }>

export function shareUsage(cluster: ClusterParts, listMeters: () => readonly Meter[]): ReadUsage {
  const sample = async (appId: string | undefined): Promise<Sample[]> => {
    const meters = listMeters().filter(({ spec }) => appId === undefined || spec.appId === appId)
    if (meters.length === 0) return []
    const startMs = cluster.clock.monotonicMs()
    const before = meters.map(cpuMsOf)
    await sleep(cluster.clock, sampleMs)
    const elapsedMs = cluster.clock.monotonicMs() - startMs
    return meters.flatMap((meter, at) => {
      const { spec, type, process } = meter
      const memoryBytes = process?.heldBytes()
      if (memoryBytes === undefined) return []
      const usedMs = (cpuMsOf(meter) ?? 0) - (before[at] ?? Infinity)
      return { fnId: spec.fnId, type, memoryBytes, cores: Math.max(0, usedMs) / elapsedMs }
    })
  }
  cluster.handlers.register({ calls: usageMethod.serve(({ appId }) => sample(appId)) })
  return async appId => {
    const [own, { responses, missing }] = await Promise.all([
      sample(appId),
      usageMethod.gather(cluster.peers, { appId }),
    ])
    const all = [...own, ...responses.flatMap(({ value }) => value)]
    return { items: sumByType(cluster, all), missing_nodes: [...missing] }
  }
}

function cpuMsOf({ process }: Meter): number | undefined {
  try {
    return process?.cpuMs?.()
  } catch (cause) {
    // The process has just exited.
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}

function sumByType({ store }: ClusterParts, all: readonly Sample[]): WireServiceUsage[] {
  const groups = Map.groupBy(all, ({ fnId, type }) => `${fnId} ${type}`)
  const items = Array.from(groups.values(), samples => {
    const [{ fnId, type }] = samples as [Sample]
    const route = store.routes.fnById(fnId)
    if (route === undefined) return []
    const sum = (key: 'memoryBytes' | 'cores'): number =>
      samples.reduce((total, one) => total + one[key], 0)
    return {
      app_id: route.app.id,
      fn_id: fnId,
      function: `${route.app.name}/${route.fn.name}`,
      type,
      running: samples.length,
      memory_bytes: sum('memoryBytes'),
      cpu_cores: Number(sum('cores').toFixed(3)),
    }
  })
  return items.flat().sort((a, b) => b.memory_bytes - a.memory_bytes)
}
