/**
 * A web service writes to a volume, to Redis and to the queue through all nodes, during faults.
 * After each fault, every acknowledged write must be there.
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { randomFrom } from '../../../random.ts'
import { until } from '../../../until.ts'
import type { Cluster, Member } from '../member.ts'
import { shuffled } from '../rounds.ts'
import { faults } from './faults.ts'
import type { CallRoundsOptions } from './rounds.ts'

const files = {
  'server.js': `
    const db = new (require('bun:sqlite').Database)('data/app.db')
    db.run('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS writes (kind, id)')
    const redis = new Bun.RedisClient(process.env.REDIS_URL, { maxRetries: 1e6 })
    const insert = db.query('INSERT INTO writes VALUES (?, ?)')
    const write = (kind, id) => (kind === 'key' ? redis.sadd('ids', id) : insert.run(kind, id))
    const read = kind =>
      kind === 'key'
        ? redis.smembers('ids')
        : db.query('SELECT id FROM writes WHERE kind = ?').values(kind).flat()
    require('http').createServer(async (request, response) => {
      const [, kind, id] = request.url.split('/')
      try {
        response.end(JSON.stringify(await (id ? write(kind, id) : read(kind))))
      } catch (error) {
        response.writeHead(503).end(String(error))
      }
    }).listen(process.env.PORT)`,
  Procfile: 'web: bun server.js\n',
}

/** A row in the volume, a member of a set in Redis, and a queued call that adds a row. */
const kinds = ['row', 'key', 'queued'] as const
type Kind = (typeof kinds)[number]
const pauseMs = 20
const quietMs = 1000
const recoveryMs = 120_000

async function deploy({ first, machines }: Cluster): Promise<void> {
  const dir = join(machines.dir, 'web')
  mkdirSync(dir)
  for (const [name, text] of Object.entries(files)) writeFileSync(join(dir, name), text)
  for (const line of [
    'apps create shop',
    'redis enable shop',
    `deploy ${dir} --app shop --name web --volume data --attempts 100`,
  ]) {
    const { code, stderr } = await first.cli(...line.split(' '))
    if (code !== 0) throw new Error(`fnd ${line}: ${stderr}`)
  }
}

async function isAcknowledged(member: Member, kind: Kind, id: string): Promise<boolean> {
  const headers: Record<string, string> = kind === 'queued' ? { 'fn-invoke-type': 'detached' } : {}
  const options = { headers, timeoutMs: 3000 }
  const response = await member.request('POST', `/t/shop/web/${kind}/${id}`, options)
  return response?.status === (kind === 'queued' ? 202 : 200)
}

/** Waits while the app is unavailable, and for queued calls. Any other missing write is lost. */
async function check(member: Member, kind: Kind, acknowledged: readonly string[]): Promise<void> {
  const isComplete = async () => {
    const response = await member.request('GET', `/t/shop/web/${kind}`)
    if (response?.status !== 200) return false
    const stored = new Set<string>(JSON.parse(response.body))
    const missing = acknowledged.filter(id => !stored.has(id))
    if (missing.length > 0 && kind !== 'queued') throw new Error(`lost ${kind}s: ${missing}`)
    return missing.length === 0
  }
  await until(isComplete, `the app has every acknowledged ${kind} write`, recoveryMs)
}

/** Resolves with the number of acknowledged writes, and rejects at the first loss. */
export async function runAppRounds(
  cluster: Cluster,
  { rounds, seed, names, log }: Required<Omit<CallRoundsOptions, 'rate' | 'noticeMs'>>,
): Promise<number> {
  const random = randomFrom(seed)
  const anyMember = () => cluster.members[Math.floor(random() * cluster.members.length)] as Member
  const acknowledged: Record<Kind, string[]> = { row: [], key: [], queued: [] }
  const total = () => Object.values(acknowledged).flat().length
  let sent = 0

  async function writeDuring(fault: Promise<unknown>): Promise<void> {
    let isOver = false
    const write = async (kind: Kind) => {
      for (; !isOver; await Bun.sleep(pauseMs)) {
        const id = ++sent
        const member = cluster.members[id % cluster.members.length] as Member
        if (await isAcknowledged(member, kind, `${id}`)) acknowledged[kind].push(`${id}`)
      }
    }
    const ended = fault.finally(() => {
      isOver = true
    })
    await Promise.all([ended, ...kinds.map(write)])
  }

  async function inject(name: string, victim: Member): Promise<void> {
    await Bun.sleep(quietMs)
    await faults[name]?.({ cluster, victim, random, losses: [] })
    await cluster.waitUntilHealthy()
  }

  await deploy(cluster)
  let waiting: string[] = []
  for (let round = 1; round <= rounds; round += 1) {
    if (waiting.length === 0) waiting = shuffled(names, random)
    const [name = '', victim] = [waiting.pop(), anyMember()]
    try {
      await writeDuring(inject(name, victim))
      for (const kind of kinds) await check(anyMember(), kind, acknowledged[kind])
    } catch (cause) {
      const where = `round ${round}, ${victim.name} ${name}, seed ${seed}`
      throw new Error(`${where}, see ${cluster.saveLogs()}: ${cause}`)
    }
    log(`${round}/${rounds} ${victim.name} ${name}: ${total()} acknowledged of ${sent}`)
  }
  const unused = kinds.filter(kind => acknowledged[kind].length < rounds)
  if (unused.length > 0) throw new Error(`too few writes were acknowledged to judge: ${unused}`)
  return total()
}
