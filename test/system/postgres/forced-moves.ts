/**
 * Apps with SQLite or PostgreSQL and default settings, whose home is killed under writes again and
 * again. Each write stores an upload, adds the next row, and counts up 20 rows of a large table.
 */
import assert from 'node:assert/strict'
import { $ } from 'bun'
import type { WireVolume } from '../../../src/wire/volumes.ts'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

const bin = '/usr/lib/postgresql/15/bin'
const rowsPerWrite = 20
const waitMs = 180_000

/** Follows a definition of `sql`, `transact` and `findDamage`. */
const server = `
  const fs = require('fs')
  const textOf = id => ('upload ' + id).repeat(50)
  const pathOf = id => 'data/' + id
  async function write() {
    const [{ last }] = await sql('SELECT coalesce(max(id), 0) AS last FROM ids')
    const id = last + 1
    fs.writeFileSync(pathOf(id), textOf(id))
    const first = Math.floor(Math.random() * 1000)
    const rows = Array.from({ length: ${rowsPerWrite} }, (_, at) => 1 + first + 1000 * at)
    await transact('INSERT INTO ids VALUES (' + id + ');' +
      'UPDATE counters SET n = n + 1 WHERE id IN (' + rows + ')', id)
    return id
  }
  async function state() {
    const ids = (await sql('SELECT id FROM ids ORDER BY id')).map(row => row.id)
    const [{ sum }] = await sql('SELECT sum(n) AS sum FROM counters')
    const hasUpload = id =>
      fs.existsSync(pathOf(id)) && fs.readFileSync(pathOf(id), 'utf8') === textOf(id)
    const withoutUpload = ids.filter(id => !hasUpload(id))
    const last = ids.at(-1) ?? 0
    return { count: ids.length, last, sum: Number(sum), withoutUpload, damage: findDamage() }
  }
  Bun.serve({ port: process.env.PORT, idleTimeout: 120, async fetch({ url }) {
    const action = { write, state }[url.split('/').at(-1)]
    return Response.json((await action?.()) ?? 'up')
  } })`

const tables = `CREATE TABLE ids (id integer PRIMARY KEY);
  CREATE TABLE counters (id integer PRIMARY KEY, n integer, filler text);
  CREATE INDEX counters_by_n ON counters (n);
  WITH RECURSIVE numbers(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM numbers WHERE i < 20000)
  INSERT INTO counters SELECT i, 0, '${'x'.repeat(700)}' FROM numbers`

const files = {
  'sqlite/server.js': `
    const db = new (require('bun:sqlite').Database)('data/shop.db')
    db.run(process.env.PRAGMAS)
    const sql = text => db.query(text).all()
    const transact = db.transaction(text => void db.run(text))
    if (sql('SELECT 1 FROM sqlite_schema').length === 0) transact(${JSON.stringify(tables)})
    const findDamage = () =>
      db.query('PRAGMA integrity_check').values().flat().filter(one => one !== 'ok')
    ${server}`,
  'client/server.js': `
    const db = new Bun.SQL(process.env.DATABASE_URL, { max: 1 })
    const sql = text => db.unsafe(text)
    async function transact(text, id) {
      await sql(text)
      if (id % 15 === 0) await sql('CHECKPOINT')
      if (id % 70 === 0) await sql(id % 140 ? 'VACUUM counters' : 'VACUUM FULL ids')
    }
    const findDamage = () => []
    ${server}`,
  'postgres/start.sh': `set -e
    [ -e data/pg ] || ${bin}/initdb -U shop -A trust -N $INITDB data/pg
    rm -f data/pg/postmaster.pid
    exec ${bin}/postgres -D data/pg -k "$TMPDIR" -p 5432 -c shared_buffers=4MB $SETTINGS\n`,
}

const sqliteVariants = [
  'pragma\tjournal_mode=wal',
  'pragma\tjournal_mode=wal;pragma\tsynchronous=off;pragma\tmmap_size=100000000',
  'pragma\tjournal_mode=delete',
]
/** The second recycles its segments so fast that snapshots often miss one. */
const postgresVariants = [
  'INITDB=--data-checksums --config SETTINGS=--max_wal_size=128MB',
  'INITDB=--wal-segsize=1 --config SETTINGS=--max_wal_size=16MB',
  'INITDB=--wal-segsize=1 --config SETTINGS=--wal_keep_size=24MB',
]

interface App {
  readonly name: string
  /** The address of PostgreSQL. */
  readonly url?: string
  /** When each row was acknowledged since the last move, by its id. */
  readonly acknowledged: Map<number, number>
  /** The rows that it had after the last move. */
  count: number
}

export interface Round {
  readonly volumes: number
  readonly databases: number
  /** The rows that were written since the last move, and have survived this one. */
  readonly keptRows: number
  /** The seconds of writes that each database has lost, in ascending order. */
  readonly lostS: readonly number[]
}

export class ForcedMoves implements AsyncDisposable {
  readonly #cluster: LocalCluster
  /** Node 1 is never killed, and takes all requests. */
  readonly #entry: Fnd
  readonly #user: Workspace
  readonly #apps: App[] = []
  #home = 2

  private constructor(cluster: LocalCluster) {
    this.#cluster = cluster
    this.#entry = cluster.node(0)
    this.#user = new Workspace(this.#entry, files)
  }

  static async start(): Promise<ForcedMoves> {
    return new ForcedMoves(await LocalCluster.start(3))
  }

  async deploy(sqliteCount: number, postgresCount: number): Promise<void> {
    const deploy = async (dir: string, app: string, flags: string) => {
      const command = dir === 'postgres' ? 'sh start.sh' : 'bun server.js'
      this.#user.write({ [`${dir}/Procfile`]: `web: ${command}` })
      return this.#user.ok(`deploy ${dir} --app ${app} --volume data --min-instances 1 ${flags}`)
    }
    for (let at = 0; at < sqliteCount; at++) {
      const name = `sqlite${at}`
      const variant = sqliteVariants[at % sqliteVariants.length]
      await deploy('sqlite', name, `--name web --config PRAGMAS=${variant}`)
      this.#apps.push({ name, acknowledged: new Map(), count: 0 })
    }
    for (let at = 0; at < postgresCount; at++) {
      const name = `postgres${at}`
      const variant = postgresVariants[at % postgresVariants.length]
      const flags = `--name db --tcp 5432 --start-timeout 120 --json --config ${variant}`
      const { tcp } = JSON.parse(await deploy('postgres', name, flags))
      const url = `postgres://shop@${tcp[0].address}/postgres`
      await $`${bin}/psql -q ${url} -c ${tables} -c 'CREATE EXTENSION amcheck'`
      await deploy('client', name, `--name web --config DATABASE_URL=${url}`)
      this.#apps.push({ name, url, acknowledged: new Map(), count: 0 })
    }
    for (const { function: name } of await this.#volumes()) {
      await this.#entry.api('POST', `/fnd/v1/volumes/${name}/move`, { node: this.#home })
      await this.#entry.api('POST', `/fnd/v1/volumes/${name}/snapshots`)
    }
    await this.#checkAll()
  }

  /** Writes, kills the home, forces its volumes onto another node, and checks them there. */
  async loseHome(writeMs: number): Promise<Round> {
    const lost = this.#cluster.node(this.#home - 1)
    const stop = new AbortController()
    const writers = this.#apps.map(app => this.#write(app, stop.signal))
    await Bun.sleep(writeMs)
    const killedMs = Date.now()
    await lost.stop('SIGKILL')
    stop.abort()
    await Promise.all(writers)
    this.#home = this.#home === 2 ? 3 : 2
    const volumes = await this.#volumes()
    await Promise.all(volumes.map(one => this.#force(one.function)))
    const countsBefore = this.#apps.map(({ count }) => count)
    await this.#checkAll()
    await lost.start()
    await this.#cluster.waitUntilHealthy()
    const lostMs = this.#apps.map(
      app => killedMs - (app.acknowledged.get(app.count + 1) ?? killedMs),
    )
    return {
      volumes: volumes.length,
      databases: this.#apps.length,
      keptRows: this.#apps.reduce((sum, app, at) => sum + app.count - (countsBefore[at] ?? 0), 0),
      lostS: lostMs.map(ms => ms / 1000).sort((a, b) => a - b),
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#user[Symbol.dispose]()
    await this.#cluster[Symbol.asyncDispose]()
  }

  async #volumes(): Promise<WireVolume[]> {
    const list = () => this.#entry.api('GET', '/fnd/v1/volumes').catch(() => undefined)
    return (await until(list, 'the volumes are listed', waitMs)).items
  }

  async #force(name: string): Promise<void> {
    const body = { node: this.#home, force: true }
    const isMoved = async () =>
      (await this.#entry.request('POST', `/fnd/v1/volumes/${name}/move`, body)).ok || Bun.sleep(500)
    await until(isMoved, `${name} is moved`, waitMs)
  }

  /** Sometimes it rests, so that snapshots also find files that are open but unchanged. */
  async #write({ name, acknowledged }: App, signal: AbortSignal): Promise<void> {
    acknowledged.clear()
    while (!signal.aborted) {
      const id = await this.#call(name, 'write', signal).catch(() => undefined)
      if (typeof id === 'number') acknowledged.set(id, Date.now())
      await Bun.sleep(Math.random() < 0.01 ? 1500 : 40)
    }
  }

  async #call(name: string, action: string, signal?: AbortSignal): Promise<unknown> {
    const url = `${this.#entry.url}/t/${name}/web/${action}`
    const response = await fetch(url, { method: 'POST', signal: signal ?? null })
    if (!response.ok) throw new Error(`${name}: ${response.status} ${await response.text()}`)
    return response.json()
  }

  async #checkAll(): Promise<void> {
    await Promise.all(this.#apps.map(app => this.#check(app)))
  }

  async #check(app: App): Promise<void> {
    const { name, url } = app
    const read = () => this.#call(name, 'state').catch(() => Bun.sleep(500))
    const state = await until(read, `${name} responds`, waitMs).catch(async cause => {
      throw new Error(await this.#user.ok(`logs ${name}/${url ? 'db' : 'web'}`), { cause })
    })
    const { count } = state as { count: number }
    const whole = { count, last: count, sum: rowsPerWrite * count, withoutUpload: [], damage: [] }
    assert.deepEqual({ name, ...(state as object) }, { name, ...whole })
    assert.ok(count >= app.count, `${name} has lost rows that had survived a move`)
    if (url !== undefined) await $`${bin}/pg_amcheck --heapallindexed ${url}`
    app.count = count
  }
}
