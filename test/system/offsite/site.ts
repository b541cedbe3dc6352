/** An app with a volume and Redis, and the commands that back it up and restore it. */
import { expect } from 'bun:test'
import { join } from 'node:path'
import { readKeyFile } from '../../../src/cli/backup/bucket.ts'
import type { OffsiteReport } from '../../../src/model/offsite.ts'
import { Repository } from '../../../src/offsite/bucket/repository.ts'
import { statePath } from '../../../src/store/snapshot/sections.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { offsite } from '../../../src/store/state/kinds/offsite.ts'
import type { WireOffsite } from '../../../src/wire/operations/offsite.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { credentials, type S3Store } from './store.ts'

const server = `
  const fs = require('fs')
  require('http').createServer(async (request, response) => {
    const [, word, bytes] = request.url.split('/')
    if (request.method === 'PUT') await Bun.redis.incr('count')
    if (request.method === 'POST') {
      fs.writeFileSync('data/word', word)
      fs.appendFileSync('data/bulk', require('crypto').randomBytes(Number(bytes)))
      await Bun.redis.set('word', word)
    }
    const files = fs.readdirSync('data').sort()
      .map(name => Bun.hash(fs.readFileSync('data/' + name)))
    response.end([await Bun.redis.get('word'), ...files].join(' '))
  }).listen(process.env.PORT)`

/** No snapshot takes a path of this depth. */
const tool = `import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
  export default async request => {
    const word = await request.text()
    if (word === 'break') mkdirSync('data/' + 'deep/'.repeat(210), { recursive: true })
    else if (word) writeFileSync('data/word', word)
    return new Response(readFileSync('data/word'))
  }`

export const serverEnv = { FND_SPARE_WORKERS: '0', FND_HOT_START_TIMEOUT_MSECS: '60000' }
export const withLogin = { env: credentials }

export class Site extends Workspace {
  /** The arguments that name the bucket. */
  readonly bucket: string
  readonly node: Fnd
  readonly #store: S3Store

  constructor(node: Fnd, store: S3Store) {
    super(node, { 'web/server.js': server, 'web/Procfile': 'web: bun server.js' })
    this.bucket = `s3://bucket/prefix --endpoint ${store.url} --key-file backup.key`
    this.node = node
    this.#store = store
  }

  get repository(): Repository {
    return new Repository(this.#store.client('prefix'), readKeyFile(join(this.dir, 'backup.key')))
  }

  /** The node must be stopped. */
  amendReport(fields: Partial<OffsiteReport>): void {
    using db = new StateDb(join(this.node.dataDir, statePath))
    const sql = 'UPDATE offsite SET report = ?'
    const report = { ...offsite.queries(db.rows).offsite()?.report, ...fields }
    db.amend(tx => tx.run(sql, JSON.stringify(report)))
  }

  async deploy(): Promise<void> {
    await this.ok('apps create shop')
    await this.ok('redis enable shop')
    await this.ok('deploy web --app shop --name web --volume data')
  }

  /** A second app, whose volume has the word `saved`. */
  async deployTool(): Promise<void> {
    this.write({ 'tool.js': tool })
    await this.ok('deploy tool.js --app tool --volume data')
    await this.tellTool('saved')
  }

  /** Stores the word. After `break`, its volume allows no more snapshots. */
  async tellTool(body: string): Promise<void> {
    expect(await this.get('/t/tool/tool', { method: 'POST', body })).not.toMatch(/^\d/)
  }

  /** Returns a summary of the app's data. */
  async change(word: string, bytes = 1000): Promise<string> {
    const summary = await this.get(`/t/shop/web/${word}/${bytes}`, { method: 'POST' })
    expect(summary).toStartWith(`${word} `)
    return summary
  }

  save(): Promise<WireOffsite> {
    return this.json('offsite run')
  }

  async restore(flags = ''): Promise<Fnd> {
    const copy = new Fnd(serverEnv)
    await this.ok(`restore ${this.bucket} --data ${copy.dataDir} ${flags}`.trim(), withLogin)
    await copy.start()
    return copy
  }

  summaryOn(node: Fnd): Promise<string> {
    const probe = async () => {
      const text = await this.get(`${node.url}/t/shop/web/`)
      return text === '503' ? undefined : text
    }
    return until(probe, 'the app serves', 60_000)
  }
}

export async function untilWarns(node: Fnd, ...codes: string[]): Promise<void> {
  const probe = async () => {
    const status = JSON.stringify(await node.api('GET', '/fnd/v1/status'))
    return [...new Set(status.match(/(?<="code":")offsite-[\w-]+/g))].join() === codes.join()
  }
  await until(probe, `the off-site warnings are [${codes}]`, 60_000)
}
