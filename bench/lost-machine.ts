/**
 * Snapshots that follow the writes, on three nodes: how many seconds the loss of a volume's home
 * costs, and what SQLite and PostgreSQL pay for that, compared with `--snapshot-every 1m`.
 *
 * Each load begins after a checkpoint and a full snapshot. With `1m`, it runs for one whole period,
 * until the next snapshot is recorded. With the default, it then runs for the same time.
 */

import { once } from 'node:events'
import { parseArgs } from 'node:util'
import { $ } from 'bun'
import type { WireVolume, WireVolumeSnapshot } from '../src/wire/volumes.ts'
import { LocalCluster } from '../test/cluster-e2e/local-cluster.ts'
import { Workspace } from '../test/deploy/workspace.ts'
import type { Fnd } from '../test/e2e/fnd.ts'
import { deployPostgres, urlOf } from '../test/ports/postgres.ts'
import { until } from '../test/until.ts'
import { type Figure, printFigures, quantile } from './figures.ts'
import { cpuUs, median, table } from './fnd.ts'

const { values } = parseArgs({
  options: {
    kinds: { type: 'string', default: 'sqlite,postgres' },
    scale: { type: 'string', default: '100' },
    // A fixed time for each load, which spares the side with `1m` its snapshot if it is short.
    seconds: { type: 'string' },
  },
})
const route = '/fnd/v1/volumes/shop/db'

/** A database in the volume shop/db. */
interface Subject {
  write(id: number): Promise<unknown>
  lastId(): Promise<number>
  /** Other writes, at a moderate rate, until it is disposed of. */
  background?(): AsyncDisposable
  /** Keeps the work that an earlier load has left out of the next one. */
  checkpoint?(): Promise<unknown>
  /** Writes a second, with eight clients. */
  readonly peakRate: Load
  /** The same, if each write adds a row and a file. */
  readonly uploadRate?: Load
}

/** Writes until `end` is aborted, and returns its figure. */
type Load = (end: AbortSignal) => Promise<number>

const sqliteServer = `
  const fs = require('fs'), db = new (require('bun:sqlite').Database)('data/shop.db')
  db.run('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS ids (id INTEGER PRIMARY KEY)')
  db.run('CREATE TABLE IF NOT EXISTS filler AS WITH n(i) AS ' +
    '(SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 100000) SELECT randomblob(1000) v FROM n')
  const actions = {
    add(id) {
      fs.writeFileSync('data/' + id, 'an upload')
      db.run('INSERT INTO ids VALUES (?)', [id])
    },
    upload() {
      const { lastInsertRowid } = db.run('INSERT INTO burst VALUES (NULL)')
      fs.writeFileSync('data/burst/' + lastInsertRowid, 'an upload')
    },
    async reset() {
      await fs.promises.rm('data/burst', { recursive: true, force: true })
      fs.mkdirSync('data/burst')
      db.run('DROP TABLE IF EXISTS burst; CREATE TABLE burst (id INTEGER PRIMARY KEY)')
    },
    change() {
      const row = 1 + Math.floor(Math.random() * 100000)
      db.run('UPDATE filler SET v = randomblob(1000) WHERE rowid = ?', [row])
    },
    last: () => db.query('SELECT max(id) FROM ids').values()[0][0],
  }
  require('http').createServer(async (request, response) => {
    const [, name, argument] = request.url.split('/')
    response.end(String(await actions[name]?.(argument)))
  }).listen(process.env.PORT)`

function secondsSince(startMs: number): number {
  return (performance.now() - startMs) / 1000
}

async function deploySqlite(node: Fnd, user: Workspace): Promise<Subject> {
  user.write({ 'server.js': sqliteServer, Procfile: 'web: bun server.js' })
  await user.ok('deploy . --app shop --name db --volume data --min-instances 1 --timeout 240')
  async function get(path: string): Promise<string> {
    const response = await fetch(`${node.url}/t/shop/db/${path}`)
    if (!response.ok) throw new Error(await response.text())
    return response.text()
  }
  async function rateOf(action: string, end: AbortSignal): Promise<number> {
    let count = 0
    const startMs = performance.now()
    const client = async () => {
      for (; !end.aborted; count++) await get(action)
    }
    await Promise.all(Array.from({ length: 8 }, client))
    return count / secondsSince(startMs)
  }
  return {
    write: id => get(`add/${id}`),
    lastId: async () => Number(await get('last')),
    checkpoint: () => get('reset'),
    peakRate: end => rateOf('change', end),
    uploadRate: end => rateOf('upload', end),
  }
}

async function deployPgbench(node: Fnd, user: Workspace): Promise<Subject> {
  const url = urlOf(await deployPostgres(node, user))
  await user.ok('fns update shop/db --memory 2048')
  await $`pgbench -iq -I dtGvp -s ${values.scale} ${url}`.quiet()
  await $`psql ${url} -c 'CREATE TABLE ids (id int PRIMARY KEY)'`.quiet()
  const sql = new Bun.SQL(url, { max: 1 })
  const pgbench = (...flags: string[]) =>
    Bun.spawn(['pgbench', '-n', '-T86400', ...flags, url], { stdout: 'ignore', stderr: 'ignore' })
  const countTransactions = async () => Number((await sql`SELECT txid_current() AS id`)[0].id)
  return {
    write: id => sql`INSERT INTO ids VALUES (${id})`,
    lastId: async () => Number(await $`psql ${url} -Atc 'SELECT max(id) FROM ids'`.text()),
    background: () => pgbench('-c4', '-R100'),
    checkpoint: () => sql`CHECKPOINT`,
    async peakRate(end) {
      const [before, startMs] = [await countTransactions(), performance.now()]
      await using _ = pgbench('-c8')
      await once(end, 'abort')
      return ((await countTransactions()) - before) / secondsSince(startMs)
    },
  }
}

/** When each write was acknowledged. Its id is its position, counted from 1. */
type Acknowledged = number[]

/** Writes every 20 ms, and returns the 99th percentile of the waits. */
async function writeSteadily(
  subject: Subject,
  acknowledged: Acknowledged,
  end: AbortSignal,
): Promise<number> {
  await using _ = subject.background?.()
  const waitsMs: number[] = []
  for (; !end.aborted; await Bun.sleep(20)) {
    const startMs = performance.now()
    await subject.write(acknowledged.length + 1)
    waitsMs.push(performance.now() - startMs)
    acknowledged.push(Date.now())
  }
  return quantile(waitsMs, 0.99)
}

/** Runs a load for `seconds` or until the next snapshot, and prints what the snapshots cost. */
async function observe(cluster: LocalCluster, label: string, load: Load, seconds?: number) {
  const node = cluster.node(0)
  const first: WireVolumeSnapshot = await node.api('POST', `${route}/snapshots`)
  const cpuS = () => cluster.nodes.reduce((sum, { pid }) => sum + cpuUs(pid) / 1e6, 0)
  const [cpuBeforeS, startMs] = [cpuS(), performance.now()]
  const end = new AbortController()
  const loading = load(end.signal)
  let atRiskS = 0
  while (!end.signal.aborted) {
    await Bun.sleep(330)
    const [volume]: WireVolume[] = (await node.api('GET', '/fnd/v1/volumes')).items
    atRiskS = Math.max(atRiskS, volume?.seconds_at_risk ?? 0)
    const hasNext = (volume?.last_snapshot?.number ?? 0) > first.number
    if (seconds === undefined ? hasNext : secondsSince(startMs) >= seconds) end.abort()
  }
  const value = await loading
  const tookS = secondsSince(startMs)
  const cpuPercent = Math.round((100 * (cpuS() - cpuBeforeS)) / tookS)
  const all: WireVolumeSnapshot[] = (await node.api('GET', `${route}/snapshots`)).items
  const pausesMs = all.filter(one => one.number > first.number).map(one => one.pause_ms)
  console.log(
    `${label}: ${value.toFixed(1)}; ${pausesMs.length} snapshots in ${tookS.toFixed(0)} s, which ` +
      `paused for ${median(pausesMs) || 0} ms (at most ${Math.max(0, ...pausesMs)}); up to ` +
      `${atRiskS} s at risk; the nodes used ${cpuPercent} % of a core`,
  )
  return { value, atRiskS, tookS }
}

async function measure(kind: string) {
  await using cluster = await LocalCluster.start(3)
  const node = cluster.node(0)
  using user = new Workspace(node)
  const subject = await (kind === 'sqlite' ? deploySqlite : deployPgbench)(node, user)
  await node.api('POST', `${route}/move`, { node: 3 })
  const acknowledged: Acknowledged = []
  async function compare(figure: string, load: Load) {
    async function run(interval: string, seconds: number | undefined) {
      await user.ok(`fns update shop/db --snapshot-every=${interval}`)
      await subject.checkpoint?.()
      return observe(cluster, `${kind}, ${interval || 'default'}, ${figure}`, load, seconds)
    }
    const rare = await run('1m', Number(values.seconds) || undefined)
    const { value, atRiskS } = await run('', rare.tookS)
    return { ratio: value / rare.value, atRiskS }
  }
  const peak = await compare('writes a second', subject.peakRate)
  const uploads = subject.uploadRate && (await compare('uploads a second', subject.uploadRate))
  if (uploads) console.log(`${kind}: peak rate of uploads ÷ 1m: ${uploads.ratio.toFixed(2)}`)
  const p99 = await compare('p99 in ms', end => writeSteadily(subject, acknowledged, end))
  // The loss depends on the moment, so the writes go on until the home is killed.
  for (const endMs = Date.now() + 3000 * Math.random(); Date.now() < endMs; await Bun.sleep(20)) {
    await subject.write(acknowledged.length + 1)
    acknowledged.push(Date.now())
  }
  const killedMs = Date.now()
  await cluster.node(2).stop('SIGKILL')
  await until(() => user.ok('volumes move shop/db 2 --force --yes').catch(() => undefined))
  const lastId = await until(() => subject.lastId().catch(() => undefined), 'it is back', 300_000)
  return {
    kind,
    lostS: (killedMs - (acknowledged[lastId] ?? killedMs)) / 1000,
    atRiskS: p99.atRiskS,
    peakAtRiskS: peak.atRiskS,
    p99Ratio: p99.ratio,
    peakRatio: peak.ratio,
  }
}

const results: Awaited<ReturnType<typeof measure>>[] = []
for (const kind of values.kinds.split(',')) results.push(await measure(kind))

table([
  ['', 'lost, s', 'most at risk, s', 'the same at the peak rate', 'p99 ÷ 1m', 'peak rate ÷ 1m'],
  ...results.map(one => Object.values(one)),
])
printFigures(
  results.flatMap(({ kind, lostS, atRiskS, peakAtRiskS, p99Ratio, peakRatio }): Figure[] => [
    { name: `${kind}: lost`, value: lostS, unit: 's', targetMax: 5 },
    { name: `${kind}: most at risk`, value: atRiskS, unit: 's', targetMax: 5 },
    { name: `${kind}: the same at the peak rate`, value: peakAtRiskS, unit: 's', targetMax: 5 },
    { name: `${kind}: p99 of writes`, value: p99Ratio, unit: '×', targetMax: 2 },
    { name: `${kind}: peak rate of writes`, value: peakRatio, unit: '×', targetMin: 0.85 },
  ]),
)
// The connection to PostgreSQL would keep this process alive.
process.exit()
