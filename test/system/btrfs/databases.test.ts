/** Snapshots of databases under writes open intact, with every commit from before they began. */
import { describe, expect, test } from 'bun:test'
import { $ } from 'bun'
import { Workspace } from '../../deploy/workspace.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { deployPostgres, urlOf } from '../../ports/postgres.ts'
import { until } from '../../until.ts'
import { Daemon } from '../docker/daemon.ts'
import { importImage } from '../recipes/images.ts'
import { LoopDisk } from './loop-disk.ts'

/** Runs statements, and returns the output of the last. */
type Query = (sql: string) => Promise<string>

const accounts = 5000
const rows = Array.from({ length: accounts }, (_, id) => `(${id}, 0, '')`)
const schema = `CREATE TABLE accounts (id int PRIMARY KEY, balance int, note text);
  CREATE INDEX by_balance ON accounts (balance);
  CREATE TABLE payments (amount int);
  INSERT INTO accounts VALUES ${rows};
  UPDATE accounts SET note = '${'x'.repeat(1000)}'`
const batch = 100

function payment(count: number): string {
  return `BEGIN; UPDATE accounts SET balance = balance + 1 WHERE id = ${(count * 7919) % accounts};
    INSERT INTO payments VALUES (1); COMMIT;`
}

/** `flush` makes the database write its pages, so that more than its log changes. */
async function checkSnapshots(fnd: Fnd, query: Query, flush: string, verify: () => Promise<void>) {
  using user = new Workspace(fnd)
  await query(schema)
  let [committed, isOver] = [0, false]
  const write = async () => {
    for (; !isOver; committed += batch)
      await query(
        Array.from({ length: batch }, (_, at) => payment(committed + at)).join('') + flush,
      )
  }
  const taken: { number: number; before: number }[] = []
  const take = async () => {
    while (taken.length < 3) {
      const before = await until(() => committed > (taken.at(-1)?.before ?? 0) && committed)
      taken.push({ before, number: (await user.json('volumes snapshot shop/db')).number })
    }
    isOver = true
  }
  await Promise.all([write(), take()])
  await query('DELETE FROM payments')
  for (const { number, before } of taken) {
    await user.ok(`volumes restore shop/db ${number} --yes`)
    const count = () => query('SELECT count(*) FROM payments').catch(() => undefined)
    const payments = await until(count, 'the database has recovered', 60_000)
    expect(Number(payments)).toBeGreaterThanOrEqual(before)
    expect(await query('SELECT sum(balance) FROM accounts')).toBe(payments)
    await verify()
  }
  expect(fnd.logText()).not.toContain('read without a Btrfs snapshot')
}

const sqliteServer = `
  const db = new (require('bun:sqlite').Database)('data/app.db')
  db.run('PRAGMA journal_mode = WAL')
  require('http').createServer(async (request, response) => {
    const sql = await require('stream/consumers').text(request) || 'SELECT 1'
    response.end(String(sql.includes(';') ? db.run(sql).changes : db.query(sql).values()))
  }).listen(process.env.PORT)`

const mariadb = `name: shop
services:
  db:
    image: mariadb:11.8
    volumes: ['rows:/var/lib/mysql']
    command: mariadbd --innodb-log-file-size=16M
    environment:
      MARIADB_RANDOM_ROOT_PASSWORD: y
      MARIADB_DATABASE: shop
      MARIADB_USER: u
      MARIADB_PASSWORD: p
volumes: { rows: {} }`

describe.each(['ext4', 'btrfs'] as const)('on %s', type => {
  test('SQLite', async () => {
    using disk = new LoopDisk(type, 1536)
    await using fnd = disk.newNode()
    await fnd.start()
    using user = new Workspace(fnd, { 'server.js': sqliteServer, Procfile: 'web: bun server.js' })
    await user.ok('deploy . --app shop --name db --volume data')
    const query: Query = async body => {
      const response = await fetch(`${fnd.url}/t/shop/db`, { method: 'POST', body })
      expect(response.status).toBe(200)
      return response.text()
    }
    await checkSnapshots(fnd, query, 'PRAGMA wal_checkpoint', async () =>
      expect(await query('PRAGMA integrity_check')).toBe('ok'),
    )
  }, 300_000)

  test('PostgreSQL', async () => {
    using disk = new LoopDisk(type, 2048)
    await using fnd = disk.newNode()
    await fnd.start()
    using user = new Workspace(fnd)
    const url = urlOf(await deployPostgres(fnd, user))
    const query: Query = sql => $`psql ${url} -qAt -v ON_ERROR_STOP=1 < ${Buffer.from(sql)}`.text()
    const check = `CREATE EXTENSION amcheck; SELECT * FROM verify_heapam('accounts');
      SELECT bt_index_parent_check('by_balance', true),
        bt_index_parent_check('accounts_pkey', true)`
    await checkSnapshots(fnd, query, 'CHECKPOINT', async () =>
      expect(await query(check)).toBe('|\n'),
    )
  }, 300_000)

  test('MariaDB', async () => {
    using disk = new LoopDisk(type, 2560)
    await using daemon = await Daemon.start({ bridge: true })
    await importImage(daemon, 'mariadb:11.8')
    const env = { DOCKER_HOST: daemon.host }
    await using fnd = disk.newNode({ ...env, FND_NETWORK_POOL_SIZE: '0' })
    await fnd.start()
    // A node that is killed leaves its containers running.
    await using _ = { [Symbol.asyncDispose]: async () => void (await fnd.stop()) }
    using user = new Workspace(fnd, { 'compose.yaml': mariadb })
    await user.ok('deploy compose.yaml', { env })
    const client = 'exec shop/db -- mariadb -h db -u u -pp -N shop'
    const query: Query = stdin => user.ok(client, { stdin })
    await checkSnapshots(fnd, query, '', async () =>
      expect(await query('CHECK TABLE accounts, payments EXTENDED')).toMatch(/^(.*\tOK\n){2}$/),
    )
  }, 600_000)
})
