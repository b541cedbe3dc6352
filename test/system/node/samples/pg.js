import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import pg from 'pg'
import copy from 'pg-copy-streams'
import { defer, digest, failure, sample } from './support/observe.js'
import { host } from './support/servers.js'
import { failingStream } from './support/streams.js'

async function open({ postgresPort: port }, options) {
  const client = new pg.Client({ host, port, user: 'postgres', password: 'secret', ...options })
  defer(() => client.end())
  await client.on('error', () => {}).connect()
  return client
}

const usesTls = 'select ssl from pg_stat_ssl where pid = pg_backend_pid()'

export default sample({
  wrongPassword: setup => failure(open(setup, { password: 'other' })),
  unknownCa: setup => failure(open(setup, { ssl: true })),
  async tlsWithChannelBinding(setup) {
    const client = await open(setup, { ssl: { ca: setup.tls.ca }, enableChannelBinding: true })
    return (await client.query(usesTls)).rows
  },
  async types(setup) {
    const values = `select 9007199254740993::int8 as big, '\\x00ff'::bytea as bytes,
      '2020-02-29 12:00+02'::timestamptz as time, $1::jsonb as json, $2::text[] as list`
    return (await (await open(setup)).query(values, [{ a: '😀' }, ['"', null]])).rows
  },
  statementTimeout: async setup =>
    failure((await open(setup, { statement_timeout: 50 })).query('select pg_sleep(60)')),
  terminated: async setup =>
    failure((await open(setup)).query('select pg_terminate_backend(pg_backend_pid())')),
  async copyOverTls(setup) {
    const client = await open(setup, { ssl: { ca: setup.tls.ca } })
    await client.query('create temp table lines (line text)')
    const lines = Readable.from(Array(2000).fill(`${'ä'.repeat(1000)}\n`))
    await pipeline(lines, client.query(copy.from('copy lines from stdin')))
    return digest(Buffer.concat(await client.query(copy.to('copy lines to stdout')).toArray()))
  },
  async failingCopy(setup) {
    const client = await open(setup)
    await client.query('create temp table lines (line text)')
    const error = await failure(
      pipeline(failingStream(), client.query(copy.from('copy lines from stdin'))),
    )
    return [error, (await client.query('select * from lines')).rowCount]
  },
})
