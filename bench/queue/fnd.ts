/** fnd's side of the queue benchmark: HTTP to the leader, and a TypeScript hello as consumer. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { binary, deployFrom, helloSource } from '../fnd.ts'
import { type Load, runLoad } from '../load.ts'
import { BenchCluster, type BenchMember } from '../members.ts'
import { payload, type Side } from './side.ts'

export type FndSide = Awaited<ReturnType<typeof startFnd>>

interface Backlog {
  readonly fn_id: string
  readonly unfinished: number
  readonly failed: number
}

type Send = (request: string) => Promise<unknown>

/** `fetch` keeps too few connections for 256 clients. This uses `node:net`, as amqplib does. */
async function openConnection(port: number, onClose: () => void): Promise<Send> {
  const socket = connect({ host: '127.0.0.1', port, noDelay: true })
  await once(socket, 'connect')
  let pending = Promise.withResolvers()
  let text = ''
  socket.on('error', error => pending.reject(error))
  socket.on('close', onClose)
  socket.on('data', chunk => {
    text += chunk
    if (!text.endsWith('}\n')) return
    if (text.startsWith('HTTP/1.1 202')) pending.resolve(JSON.parse(text.slice(text.indexOf('{'))))
    else pending.reject(new Error(text))
  })
  return request => {
    pending = Promise.withResolvers()
    text = ''
    socket.write(request)
    return pending.promise
  }
}

type Visits = Pick<Load, 'durationMs' | 'rate' | 'onLatency'>

/** Sends synchronous calls, and returns their p99. */
async function visit({ port }: BenchMember, fnId: string, visits: Visits): Promise<number> {
  const target = { hostname: '127.0.0.1', port }
  const request = `POST /invoke/${fnId} HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n`
  const { p99Ms, errors } = await runLoad({ target, request, connections: 32, ...visits })
  if (errors > 0) throw new Error(`${errors} synchronous calls failed`)
  return p99Ms
}

/** The clients send no token, so one app's share of these limits is an eighth. */
export const roomyQueue = { FND_QUEUE_MAX_CALLS: '16000000', FND_QUEUE_MAX_BYTES: '32GiB' }

export async function startFnd(members: number, roundTripMs = 0, program = binary) {
  const cluster = await BenchCluster.start(members, roomyQueue, roundTripMs, program)
  const leader = await cluster.leader()
  const env = { FND_URL: leader.url, FND_TOKEN: leader.token }
  // The instances must outlast the turns of another side.
  const flags = ['--max-waiting', '2000000', '--idle-timeout', '3600']
  const deploy = (name: string) =>
    deployFrom(leader.dir, env, name, helloSource, flags, program).fn_id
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
  // Not from /metrics, whose text a busy node reuses for up to two seconds.
  const waiting = async () => {
    const response = await leader.api('GET', '/fnd/v1/queues')
    const { items } = (await response.json()) as { items: readonly Backlog[] }
    if (items.some(({ failed }) => failed > 0)) throw new Error('queued calls failed')
    return items.find(({ fn_id }) => fn_id === fnIds.run)?.unfinished ?? 0
  }
  const connections = new Map<number, Send>()
  const side: Side = {
    name: `fnd, ${members} ${members === 1 ? 'node' : 'nodes'}`,
    async client(at, mode) {
      // The server closes connections that stay idle while other rows are measured.
      const forget = () => connections.delete(at)
      const send = connections.get(at) ?? (await openConnection(leader.port, forget))
      connections.set(at, send)
      const lines = Object.entries({
        host: 'localhost',
        'content-length': payload.length,
        ...headers[mode],
      }).map(([name, value]) => `${name}: ${value}\r\n`)
      return () => send(`POST /invoke/${fnIds[mode]} HTTP/1.1\r\n${lines.join('')}\r\n${payload}`)
    },
    async waitUntilDrained() {
      while ((await waiting()) > 0) await Bun.sleep(50)
    },
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  }
  const fill = async (count: number, dueMs: number) => {
    const batch = `${JSON.stringify({ body: payload })}\n`.repeat(1000)
    const due = { 'fnd-not-before': new Date(dueMs).toISOString() }
    for (let sent = 0; sent < count; sent += 1000) await post(`${fnIds.run}/batch`, batch, due)
  }
  return {
    ...side,
    leader,
    waiting,
    fill,
    visit: (visits: Visits) => visit(leader, fnIds.sync, visits),
    async control(command: 'pause' | 'resume'): Promise<void> {
      await Bun.$`${program} calls ${command} bench/run`.cwd(leader.dir).env(env).quiet()
    },
  }
}
