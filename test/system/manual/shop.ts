/** An app with a volume, Redis keys and queued calls, and a client that checks all its writes. */
import { expect } from 'bun:test'
import { enqueue } from '../../e2e/queued.ts'
import { until } from '../../until.ts'
import type { Operator } from './operator.ts'

const files = {
  'web/server.js': `
    const db = new (require('bun:sqlite').Database)('data/app.db')
    db.run('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS ids (id)')
    const sh = hex => String(require('child_process').execSync(String(Buffer.from(hex, 'hex'))))
    const readKey = async key => Number(await Bun.redis.get(key))
    const handlers = {
      'POST rows': id => db.run('INSERT INTO ids VALUES (?)', [Number(id)]),
      'GET rows': () => db.query('SELECT id FROM ids').values().flat(),
      'POST shell': sh,
      'POST keys': id => Bun.redis.set('order:' + id, id),
      'GET keys': async () => Promise.all((await Bun.redis.keys('order:*')).map(readKey)),
    }
    require('http').createServer(async (request, response) => {
      const [, kind, id] = request.url.split('/')
      response.end(JSON.stringify(await handlers[request.method + ' ' + kind]?.(id)))
    }).listen(process.env.PORT)`,
  'web/Procfile': 'web: bun server.js\n',
  'payment.ts': `export default { async fetch(request: Request) {
    const body = await request.text()
    return new Response(body, { status: body === 'invalid' ? 400 : 200 })
  } }`,
}

interface Writes {
  rows: number[]
  keys: number[]
  calls: { readonly id: string; readonly body: string }[]
}

export class Shop {
  /** The acknowledged writes. A test removes those that the manual says are lost. */
  expected: Writes = { rows: [], keys: [], calls: [] }
  readonly #operator: Operator
  #count = 0

  constructor(operator: Operator) {
    this.#operator = operator
  }

  /** The queue runs only during `check`, so every procedure meets calls that still wait. */
  async deploy(): Promise<void> {
    this.#operator.work.write(files)
    await this.#operator.run(`
      fnd deploy payment.ts --app shop
      fnd calls pause shop/payment
      fnd redis enable shop
      fnd deploy web --app shop --name web --volume data`)
  }

  url(path: string): string {
    return `${this.#operator.server.url}/t/shop/${path}`
  }

  async add(kind: 'rows' | 'keys'): Promise<void> {
    const id = ++this.#count
    const response = await fetch(this.url(`web/${kind}/${id}`), { method: 'POST' })
    expect(response.status, await response.text()).toBe(200)
    this.expected[kind].push(id)
  }

  /** Runs a shell command in the instance. */
  async shell(line: string): Promise<string> {
    const url = this.url(`web/shell/${Buffer.from(line).toString('hex')}`)
    const response = await fetch(url, { method: 'POST' })
    const text = await response.text()
    expect(response.status, text).toBe(200)
    return JSON.parse(text)
  }

  /** Writes a row and a key, and queues a call. */
  async write(): Promise<void> {
    await this.add('rows')
    await this.add('keys')
    const body = `order ${this.#count}`
    const { id } = await enqueue(this.url('payment'), body)
    this.expected.calls.push({ id, body })
  }

  /** No write may fail during the change. */
  async writeDuring(change: Promise<unknown>): Promise<void> {
    let isOver = false
    const writeOn = async () => {
      for (; !isOver; await Bun.sleep(200)) await this.write()
    }
    const changing = change.finally(() => {
      isOver = true
    })
    await Promise.all([writeOn(), changing])
  }

  /** Waits while the app is unavailable, but never for a different result. */
  read(kind: 'rows' | 'keys'): Promise<number[]> {
    return until(async () => {
      const response = await fetch(this.url(`web/${kind}`))
      const text = await response.text()
      if (response.status === 503) return undefined
      expect(response.status, text).toBe(200)
      return (JSON.parse(text) as number[]).sort((a, b) => a - b)
    }, `the app serves its ${kind}`)
  }

  async checkCalls(): Promise<void> {
    for (const { id, body } of this.expected.calls) {
      const { url, token } = this.#operator.server
      const headers = { authorization: `Bearer ${token}` }
      const response = await fetch(`${url}/fnd/v1/calls/${id}/response?wait=40`, { headers })
      expect(await response.text()).toBe(body)
    }
  }

  async check(): Promise<void> {
    expect(await this.read('rows')).toEqual(this.expected.rows)
    expect(await this.read('keys')).toEqual(this.expected.keys)
    await this.#operator.run('fnd calls resume shop/payment')
    await this.checkCalls()
    await this.#operator.run('fnd calls pause shop/payment')
  }
}
