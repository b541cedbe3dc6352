import type { FnSpec } from './driver.ts'
import type { PoolLoad } from './pool/inventory.ts'

/** The pool's load by function or version, without the instances that take no ordinary calls. */
export function loadByRoute(load: PoolLoad, specs: ReadonlyMap<string, FnSpec>): PoolLoad {
  const fns = [...load.fns].flatMap(([key, each]) => {
    const { routeId, fnId = key, isIsolated, isStandby } = specs.get(key) ?? {}
    return isIsolated || isStandby ? [] : [[routeId ?? fnId, each] as const]
  })
  return { ...load, fns: new Map(fns) }
}
