/**
 * Volumes: SQLite beside a plain directory, a snapshot's cost, and a move's pause. `--only-growth`
 * measures only how the pause of a snapshot grows with the number of files.
 */

import { parseArgs } from 'node:util'
import type { WireVolumeSnapshot } from '../src/wire/volumes.ts'
import { LocalCluster } from '../test/cluster-e2e/local-cluster.ts'
import { Workspace } from '../test/deploy/workspace.ts'
import { binary, Fnd, rssBytes } from '../test/e2e/fnd.ts'
import { freePort } from '../test/launcher.ts'
import { until } from '../test/until.ts'
import { printFigures, quantile } from './figures.ts'

const server = `
  const fs = require('fs'), { randomBytes } = require('crypto')
  const db = new (require('bun:sqlite').Database)('data/app.db')
  db.run('PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; CREATE TABLE IF NOT EXISTS t (v)')
  const update = db.query('UPDATE t SET v = randomblob(1000) WHERE rowid = ?')
  const change = () => update.run(1 + Math.floor(Math.random() * 200000))
  const actions = {
    rows() {
      db.run('WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 200000) ' +
        'INSERT INTO t SELECT randomblob(1000) FROM n; PRAGMA wal_checkpoint(TRUNCATE)')
    },
    files(dir) {
      fs.mkdirSync('data/' + dir)
      for (let i = 0; i < 250; i++) fs.writeFileSync('data/' + dir + '/' + i, randomBytes(36000))
    },
    change() {
      for (let i = 0; i < 100; i++) change()
      db.run('PRAGMA wal_checkpoint')
    },
    commit(ms) {
      let count = 0
      for (const end = Date.now() + Number(ms); Date.now() < end; count++) change()
      return count
    },
  }
  require('http').createServer((request, response) => {
    const [, name, argument] = request.url.split('/')
    response.end(String(actions[name]?.(argument)))
  }).listen(process.env.PORT)`

/** The time for commits on each side, in which a volume gets one periodic snapshot. */
const commitS = 60

/** Adds files up to the number in its path, 250 to a directory or all to one, and changes one. */
const manyFiles = (perDir: number) => `
  const fs = require('fs')
  let count = 0
  require('http').createServer((request, response) => {
    for (const wanted = Number(request.url.slice(1)); count < wanted; count++) {
      const dir = 'data/' + Math.floor(count / ${perDir})
      if (count % ${perDir} === 0) fs.mkdirSync(dir)
      fs.writeFileSync(dir + '/' + count, String(count))
    }
    if (count > 0) fs.writeFileSync('data/0/' + crypto.randomUUID(), 'new')
    response.end('0')
  }).listen(process.env.PORT)`

/** The median pause with 100,000 files, divided by that with 10,000. */
async function pauseGrowth(perDir: number): Promise<number> {
  await using fnd = await Fnd.start()
  using owner = new Workspace(fnd, {
    'server.js': manyFiles(perDir),
    Procfile: 'web: bun server.js',
  })
  await owner.ok('deploy . --app shop --name web --volume data --timeout 300')
  async function medianMs(files: number): Promise<number> {
    const pausesMs: number[] = []
    for (let round = 0; round < 6; round++) {
      await get(`${fnd.url}/t/shop/web/${files}`)
      pausesMs.push((await fnd.api('POST', '/fnd/v1/volumes/shop/web/snapshots')).pause_ms)
    }
    // The first snapshot copies all files.
    return quantile(pausesMs.slice(1), 0.5)
  }
  const [fewMs, manyMs] = [await medianMs(10_000), await medianMs(100_000)]
  console.log(`pause with up to ${perDir} files in a directory: ${fewMs} and ${manyMs} ms`)
  return manyMs / fewMs
}

const { values } = parseArgs({ options: { 'only-growth': { type: 'boolean' } } })
const [nested, flat] = [await pauseGrowth(250), await pauseGrowth(100_000)]
const growth = [
  { name: 'pause, ten times the files', value: nested, unit: '×', targetMax: 3 },
  { name: 'the same in one directory', value: flat, unit: '×', targetMax: 3 },
]
if (values['only-growth']) {
  printFigures(growth)
  process.exit()
}

await using cluster = await LocalCluster.start(3)
const node = cluster.node(0)
using user = new Workspace(node, { 'server.js': server, Procfile: 'web: bun server.js' })
await user.ok('deploy . --app shop --name web --volume data --timeout 300 --memory 2048')
const url = `${node.url}/t/shop/web`
const route = '/fnd/v1/volumes/shop/web'
const snapshot = (): Promise<WireVolumeSnapshot> => node.api('POST', `${route}/snapshots`)
const memoryMb = () => Math.max(...cluster.nodes.map(({ pid }) => rssBytes(pid))) / 2 ** 20

async function get(target: string): Promise<number> {
  const response = await fetch(target)
  if (!response.ok) throw new Error(await response.text())
  return Number(await response.text())
}

/** Takes a sample again and again during the work, and returns the largest. */
async function peakDuring(work: Promise<unknown>, sample: () => number | Promise<number>) {
  let peak = 0
  for (; Bun.peek.status(work) === 'pending'; await Bun.sleep(10))
    peak = Math.max(peak, await sample())
  await work
  return Math.max(peak, await sample())
}

async function requestMs(): Promise<number> {
  const startMs = performance.now()
  await get(url)
  return performance.now() - startMs
}

/** The plain directory runs before and after the volume, which cancels a drift of the disk. */
async function commitRatio(): Promise<number> {
  user.write({ 'data/empty': '' })
  const env = { BUN_BE_BUN: '1', PORT: String(await freePort()) }
  await using _ = Bun.spawn([binary, 'server.js'], { cwd: user.dir, env })
  const plainUrl = `http://127.0.0.1:${env.PORT}`
  await until(() => get(`${plainUrl}/rows`).catch(() => undefined))
  const before = await snapshot()
  let plain = await get(`${plainUrl}/commit/${commitS * 500}`)
  const inVolume = await get(`${url}/commit/${commitS * 1000}`)
  const { items } = await node.api('GET', `${route}/snapshots`)
  if (items.at(-1).number === before.number) throw new Error('no snapshot was taken meanwhile')
  plain += await get(`${plainUrl}/commit/${commitS * 500}`)
  console.log(
    `commits a second: ${Math.round(inVolume / commitS)}, plain ${Math.round(plain / commitS)}`,
  )
  return inVolume / plain
}

await get(`${url}/rows`)
const smallMb = await peakDuring(snapshot(), memoryMb)
// Both databases have been written in the same way so far.
const commits = await commitRatio()
// Its checkpoint moves up to 1,000 earlier rows into the database, which no round must count.
await get(`${url}/change`)
for (let dir = 0; dir < 200; dir++) await get(`${url}/files/${dir}`)
const largeMb = await peakDuring(snapshot(), memoryMb)
const taken: WireVolumeSnapshot[] = []
for (let round = 0; round < 9; round++) {
  await get(`${url}/change`)
  taken.push(await snapshot())
}
const pauses = taken.map(one => one.pause_ms)
const copiedBytes = Math.max(...taken.map(one => one.copied_bytes))
const moveMs = await peakDuring(node.api('POST', `${route}/move`, { node: 2 }), requestMs)
printFigures([
  ...growth,
  { name: 'pause of a snapshot, median', value: quantile(pauses, 0.5), unit: 'ms', targetMax: 300 },
  { name: 'pause of a snapshot, longest', value: Math.max(...pauses), unit: 'ms', targetMax: 300 },
  { name: 'copied, of the database', value: copiedBytes / 2e6, unit: '%', targetMax: 1 },
  { name: 'longest request in a move', value: moveMs, unit: 'ms', targetMax: 2000 },
  { name: 'peak memory, copying 0.2 GB', value: smallMb, unit: 'MiB' },
  { name: 'peak memory, copying 1.8 GB', value: largeMb, unit: 'MiB' },

  { name: 'commits, of a plain directory', value: commits, unit: '', targetMin: 0.9 },
])
