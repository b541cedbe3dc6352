import type { Workspace } from '../deploy/workspace.ts'
import type { Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'

/** Responds with its revision and id. Its health path asks `DATABASE`, if that is set. */
export const countedServer = `
const id = Math.random().toString(36).slice(2)
let isSick = false
console.log('@started')
require('http').createServer(async (request, response) => {
  if (request.url.endsWith('/sick')) isSick = true
  if (request.url.endsWith('/hang')) response.end(() => { for (;;); })
  if (request.url.endsWith('/slow')) await new Promise(done => setTimeout(done, 300))
  if (request.url === '/up') {
    const { status } = process.env.DATABASE ? await fetch(process.env.DATABASE) : { status: 200 }
    response.statusCode = isSick ? 500 : status
  }
  response.end(process.env.REVISION + ' ' + id)
}).listen(process.env.PORT)`

export function countedProject(fields: string): Record<string, string> {
  return {
    'app.yaml': `name: shop\nservices:\n  web: { code: web, start: node server.js, memory: 128, ${fields} }\n`,
    'web/server.js': countedServer,
  }
}

export async function nodeIdOf(node: Fnd): Promise<number> {
  return (await node.api('GET', '/fnd/v1/status')).node_id
}

/** The number of ready instances of the app's only service on each of the nodes. */
export function countsOn(nodes: readonly Fnd[]): Promise<number[]> {
  const counts = nodes.map(async node => {
    const [service] = (await node.api('GET', '/fnd/v1/services')).items
    const { instances } = await node.api('GET', `/fnd/v1/fns/${service.fn_id}`)
    const id = await nodeIdOf(node)
    return instances.filter((one: { node: number }) => one.node === id).length
  })
  return Promise.all(counts)
}

export function untilCounts(nodes: readonly Fnd[], wanted: readonly number[]): Promise<boolean> {
  const isMet = async (): Promise<boolean> =>
    (await countsOn(nodes)).toSorted().join() === wanted.toSorted().join()
  return until(isMet, `the nodes run ${wanted.join(', ')} instances`, 60_000)
}

/** Requests a page from each node all through `change`, and returns the different responses. */
export async function responsesDuring(
  work: Workspace,
  nodes: readonly Fnd[],
  change: () => Promise<unknown>,
): Promise<string[]> {
  const seen = new Set<string>()
  let isOver = false
  const visitors = nodes.map(async ({ url }) => {
    for (; !isOver; await Bun.sleep(50)) seen.add(await work.get(`${url}/t/shop/web`))
  })
  await change().finally(() => {
    isOver = true
  })
  await Promise.all(visitors)
  return [...seen].sort()
}
