/** Runs rounds of faults while Redis clients use every node, and checks each round's history. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { randomFrom } from '../../random.ts'
import {
  checkRedisHistory,
  type RedisInput,
  type RedisOperation,
  type RedisOutput,
} from '../../sim/redis-history.ts'
import { until } from '../../until.ts'
import type { Cluster, Member } from './member.ts'
import { type FaultName, faults, healAll } from './nemesis.ts'
import { shuffled } from './rounds.ts'

const clientsPerMember = 2
const thinkMs = 10
/** Commands that must succeed before a fault, and again after it. */
const quietCount = 30
/** Errors after which a command is known to have had no effect. */
const refusal = /^(CLUSTERDOWN|OOM|EXECABORT)/

type Result = { readonly reply?: unknown; readonly error?: string }
type Send = (...args: string[]) => Promise<Result>

/** The client process on one machine. */
class Clients implements Disposable {
  readonly #member: Member
  readonly #process: Bun.Subprocess
  readonly #pending = new Map<number, (result: Result) => void>()
  #lastId = 0

  constructor(member: Member) {
    this.#member = member
    const program = join(import.meta.dir, 'fixtures/redis-clients.ts')
    this.#process = Bun.spawn(member.machine.inside([process.execPath, program]), {
      ipc: ({ id, ...result }) => {
        this.#pending.get(id)?.(result)
        this.#pending.delete(id)
      },
    })
  }

  /** Returns undefined if the node does not serve Redis now. */
  async connect(path: string): Promise<Send | undefined> {
    const url = (await this.#member.request('GET', `${path}/url`, { timeoutMs: 1000 }))?.body.url
    if (url === undefined) return undefined
    const connection = ++this.#lastId
    const send: Send = (...args) =>
      new Promise(resolve => {
        const id = ++this.#lastId
        this.#pending.set(id, resolve)
        this.#process.send({ id, connection, url, args })
      })
    return (await send('PING')).reply === 'PONG' ? send : undefined
  }

  [Symbol.dispose](): void {
    this.#process.kill()
  }
}

class Round {
  readonly history: RedisOperation[] = []
  acknowledged = 0
  isStopped = false
  readonly #name: string
  readonly #random: () => number
  #elements = 0

  constructor(name: string, random: () => number) {
    this.#name = name
    this.#random = random
  }

  async runClient(connect: () => Promise<Send | undefined>): Promise<void> {
    let send: Send | undefined
    while (!this.isStopped) {
      send ??= await connect()
      if (send !== undefined && (await this.#step(send)) === undefined) send = undefined
      await Bun.sleep(send === undefined ? 100 : thinkMs)
    }
  }

  /** Reads the counter and empties the list. Returns false if the connection failed. */
  async drain(send: Send): Promise<boolean> {
    const [counter, list] = [`${this.#name}-n`, `${this.#name}-l`]
    let popped = await this.#record({ kind: 'get', key: counter }, send, 'GET', counter)
    while (popped !== undefined && popped !== null) {
      popped = await this.#record({ kind: 'pop', key: list }, send, 'LPOP', list)
    }
    return popped === null
  }

  /** Returns undefined if the connection failed. */
  async #step(send: Send): Promise<unknown> {
    const [key, list] = [`${this.#name}-n`, `${this.#name}-l`]
    const draw = this.#random()
    if (draw < 0.2) return this.#record({ kind: 'incr', key }, send, 'INCR', key)
    if (draw < 0.45) return this.#record({ kind: 'get', key }, send, 'GET', key)
    if (draw < 0.55) return this.#record({ kind: 'pop', key: list }, send, 'LPOP', list)
    if (draw < 0.65) return this.#record({ kind: 'pop', key: list }, send, 'BLPOP', list, '0.05')
    if (draw < 0.85) {
      const element = `e${++this.#elements}`
      return this.#record({ kind: 'push', key: list, element }, send, 'RPUSH', list, element)
    }
    if ((await send('WATCH', key)).error !== undefined) return undefined
    const read = await this.#record({ kind: 'get', key }, send, 'GET', key)
    if (typeof read !== 'number') return undefined
    for (const args of [['MULTI'], ['SET', key, `${read + 1}`], ['GET', key]]) {
      if ((await send(...args)).error !== undefined) return undefined
    }
    return this.#record({ kind: 'swap', key, read }, send, 'EXEC')
  }

  async #record(input: RedisInput, send: Send, ...args: string[]) {
    const invokedAt = performance.now()
    const { reply, error } = await send(...args)
    if (error !== undefined && refusal.test(error)) return undefined
    if (input.kind === 'swap' && reply === null) return null
    const value: RedisOutput = Array.isArray(reply) ? reply.at(-1) : reply
    const output = error !== undefined ? undefined : input.kind === 'pop' ? value : Number(value)
    if (output !== undefined) this.acknowledged += 1
    this.history.push({ input, output, invokedAt, returnedAt: performance.now() })
    return output
  }
}

/** Returns the number of acknowledged commands. Throws at the first round with a violation. */
export async function runRedisRounds(
  cluster: Cluster,
  count: number,
  seed: number,
  names: readonly FaultName[],
  log: (line: string) => void = () => {},
): Promise<number> {
  const random = randomFrom(seed)
  const app = await cluster.first.api('POST', '/v2/apps', { name: 'redis' })
  const path = `/fnd/v1/apps/${app.id}/redis`
  const enable = async () => (await cluster.first.request('PUT', path))?.status === 200
  await until(enable, 'Redis is enabled')
  using processes = new DisposableStack()
  const machines = cluster.members.map(member => processes.use(new Clients(member)))
  const order = shuffled(names, random)
  let acknowledged = 0
  for (let at = 0; at < count; at++) {
    const fault = order[at % order.length] as FaultName
    const round = new Round(`r${at}`, random)
    const clients = machines.flatMap(machine =>
      Array.from({ length: clientsPerMember }, () => round.runClient(() => machine.connect(path))),
    )
    try {
      await play(cluster, round, fault, random)
    } finally {
      round.isStopped = true
    }
    await Promise.all(clients)
    await until(async () => {
      const send = await machines[0]?.connect(path)
      return send !== undefined && (await round.drain(send))
    }, 'the list is empty')
    await cluster.waitUntilConverged()
    const violation = checkRedisHistory(round.history)
    if (violation !== undefined) {
      const logs = cluster.saveLogs()
      writeFileSync(join(logs, 'history.json'), JSON.stringify(round.history, null, 1))
      throw new Error(`round ${at + 1}, ${fault}, seed ${seed}, see ${logs}: ${violation}`)
    }
    acknowledged += round.acknowledged
    const unknown = round.history.length - round.acknowledged
    log(`${at + 1}/${count} ${fault}: ${round.acknowledged} ok, ${unknown} unknown`)
  }
  return acknowledged
}

async function play(cluster: Cluster, round: Round, fault: FaultName, random: () => number) {
  const serve = () => {
    const count = round.acknowledged + quietCount
    return until(() => round.acknowledged >= count, 'Redis serves its clients')
  }
  await serve()
  const leader = await cluster.waitForLeader()
  const others = cluster.members.filter(member => member !== leader)
  await faults[fault]({ cluster, leader, others: shuffled(others, random), random })
  await Bun.sleep(700 + random() * 2000)
  await healAll(cluster)
  await serve()
}
