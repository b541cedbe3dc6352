import { api } from './api.ts'
import { useQuery } from './query.ts'

/** The bytes of the largest instance or worker, by the id of each function that has any. */
export function useMemoryUse(fnIds: readonly string[]): ReadonlyMap<string, number> {
  const query = { fn_ids: fnIds.join() }
  const request = fnIds.length === 0 ? undefined : api('GET /fnd/v1/memory-use', { query })
  const { data } = useQuery(request, { keepsData: true })
  return new Map(data?.items.map(one => [one.fn_id, one.largest_bytes]))
}
