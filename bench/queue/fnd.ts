/** fnd as a side: `fetch` to the leader, and a hello in TypeScript that runs the calls. */
import { deployFrom, helloSource } from '../fnd.ts'
import { BenchCluster } from '../members.ts'
import { payload, type Side } from './side.ts'

export type FndSide = Awaited<ReturnType<typeof startFnd>>

export async function startFnd(members: number) {
  const cluster = await BenchCluster.start(members)
  const leader = await cluster.leader()
  const env = { FND_URL: leader.url, FND_TOKEN: leader.token }
  const deploy = (name: string) =>
    deployFrom(leader.dir, env, name, helloSource, ['--max-waiting', '2000000']).fn_id
  const fnIds = { kept: deploy('kept'), run: deploy('run'), sync: deploy('sync') }
  const headers = {
    run: { 'fn-invoke-type': 'detached' },
    kept: { 'fn-invoke-type': 'detached', 'fnd-delay': '1d' },
  }
  const post = async (path: string, body: string, headers: Record<string, string>) => {
    const response = await fetch(`${leader.url}/invoke/${path}`, { method: 'POST', body, headers })
    const text = await response.text()
    if (response.status !== 202) throw new Error(`${response.status} ${text}`)
  }
  const waiting = async () => {
    const text = await leader.metrics()
    if (!/^fnd_async_failed 0$/m.test(text)) throw new Error('queued calls failed')
    return Number(new RegExp(`fn_waiting{fn_id="${fnIds.run}"} (\\d+)`).exec(text)?.[1] ?? 0)
  }
  const side: Side = {
    name: `fnd, ${members} ${members === 1 ? 'node' : 'nodes'}`,
    client: async (_at, mode) => () => post(fnIds[mode], payload, headers[mode]),
    async drained() {
      while ((await waiting()) > 0) await Bun.sleep(50)
    },
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  }
  const fill = async (count: number, dueMs: number) => {
    const batch = `${JSON.stringify({ body: payload })}\n`.repeat(1000)
    const due = { 'fnd-not-before': new Date(dueMs).toISOString() }
    for (let sent = 0; sent < count; sent += 1000) await post(`${fnIds.run}/batch`, batch, due)
  }
  return { ...side, leader, fnIds, waiting, fill }
}
