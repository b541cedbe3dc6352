/** Makes `fnd nodes drain` wait for workers, because its user may switch the machine off next. */
import type { FndClient } from '../client.ts'
import type { Session } from '../session.ts'

const pollMs = 250
const waitMsMax = 60_000

/** Warns instead of failing, because the node is drained and its workers stop in any case. */
export async function waitForWorkersToStop(
  { client, terminal }: Session,
  node: number,
): Promise<void> {
  const endMs = performance.now() + waitMsMax
  let isNoted = false
  for (;;) {
    const left = await findWorkers(client, node)
    if (left?.length === 0) return
    const names = left?.join(', ') ?? 'workers'
    if (performance.now() >= endMs) {
      return terminal.note(`warning: ${names} may still run on node ${node}; see fnd fns show`)
    }
    if (left !== undefined && !isNoted) terminal.note(`waiting for ${names} to stop`)
    isNoted ||= left !== undefined
    await Bun.sleep(pollMs)
  }
}

/** Undefined if the server cannot tell now, as during the election that a drain may cause. */
async function findWorkers(client: FndClient, node: number): Promise<string[] | undefined> {
  const services = await client.open('GET /fnd/v1/services')
  if (!services.ok) return undefined
  const workers = (await services.json()).items.filter(({ type }) => type !== 'web')
  const found: string[] = []
  for (const [fn_id, path] of new Map(workers.map(one => [one.fn_id, one.function]))) {
    const response = await client.open('GET /fnd/v1/fns/:fn_id', { fn_id })
    if (!response.ok) return undefined
    const fn = await response.json()
    const types = 'process_types' in fn ? (fn.process_types ?? []) : []
    const here = types.flatMap(({ processes }) => processes).filter(one => one.node === node)
    found.push(...here.map(({ name }) => `${name} of ${path}`))
  }
  return found
}
