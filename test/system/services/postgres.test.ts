import { expect, test } from 'bun:test'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { deployPostgres, startScript, urlOf } from '../../ports/postgres.ts'
import { until } from '../../until.ts'

test('PostgreSQL shuts down cleanly during a query, and new clients wait for it', async () => {
  await using server = await Fnd.start({})
  using user = new Workspace(server)
  const url = urlOf(await deployPostgres(server, user))
  const query = (sql: string) => Bun.$`psql ${url} -qAtc ${sql} 2>&1`.nothrow().text()
  expect(await query('CREATE TABLE orders AS SELECT 7 AS id')).toBe('')
  const long = query('SELECT pg_sleep(600)')
  const sleepers = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
  await until(async () => (await query(sleepers)) === '1\n', 'the query runs')

  const restarted = user.ok('restart shop/db')
  expect(await long).toContain('administrator command')
  expect(await query('SELECT id FROM orders')).toBe('7\n')
  await restarted
  const log = await until(async () => {
    const text = await user.ok('logs shop/db')
    return /database system is shut down.*ready to accept/s.test(text) && text
  }, 'the log shows the restart')
  expect(log).not.toMatch(/recovery|was moved/)

  const asDaemon = '"$bin/pg_ctl" -D data/pg -o "-k $TMPDIR" -w start; sleep 600'
  user.write({
    'db/start.sh': startScript.replace(/^exec .*/m, asDaemon),
    'db/Procfile': 'web: sh start.sh',
  })
  await user.ok('deploy db --app shop --name db')
  await user.ok('stop shop/db')
  const shutdowns = async () => (await user.ok('logs shop/db')).match(/system is shut down/g)
  await until(async () => (await shutdowns())?.length === 3, 'a daemon is shut down too')
}, 240_000)

test('a PostgreSQL that Patroni runs is still up when Patroni gets the stop signal', async () => {
  await using server = await Fnd.start({})
  using user = new Workspace(server)
  await deployPostgres(server, user)
  user.write({
    'db/patroni': `#!/bin/sh
      control() { "$PG_CTL" -D data/pg "$@"; }
      trap 'control status > /dev/null; echo "status before the stop: $?"; control stop; exit' TERM
      control -o "-k $TMPDIR" -w start
      sleep 600 & wait`,
    'db/start.sh': startScript.replace(/^exec .*/m, 'PG_CTL="$bin/pg_ctl" exec ./patroni'),
    'db/Procfile': 'web: sh start.sh',
  })
  chmodSync(join(user.dir, 'db/patroni'), 0o755)
  await user.ok('deploy db --app shop --name db')
  await user.ok('stop shop/db')
  const statusOf = async () =>
    /status before the stop: (\d)/.exec(await user.ok('logs shop/db'))?.[1]
  expect(await until(statusOf, 'Patroni gets the signal')).toBe('0')
}, 240_000)
