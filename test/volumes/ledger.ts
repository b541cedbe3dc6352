/** A web service that keeps numbers in SQLite, and a client that checks every acknowledged one. */

import { expect } from 'bun:test'
import type { Fnd } from '../e2e/fnd.ts'

export const ledgerFiles = {
  'server.js': `
    const db = new (require('bun:sqlite').Database)('data/app.db')
    db.run('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS ids (id)')
    require('http').createServer((request, response) => {
      const id = Number(request.url.slice(1))
      if (request.method === 'POST') db.run('INSERT INTO ids VALUES (?)', [id])
      response.end(id ? '' : JSON.stringify(db.query('SELECT id FROM ids').values().flat()))
    }).listen(process.env.PORT)`,
  Procfile: 'web: bun server.js\n',
}

export class Ledger {
  readonly acknowledged: number[] = []
  #count = 0

  async write({ url }: Fnd): Promise<void> {
    const id = ++this.#count
    const response = await fetch(`${url}/t/shop/web/${id}`, { method: 'POST' })
    expect(response.status, await response.text()).toBe(200)
    this.acknowledged.push(id)
  }

  async check({ url }: Fnd): Promise<void> {
    expect(await (await fetch(`${url}/t/shop/web/`)).json()).toEqual(this.acknowledged)
  }

  /** No write may fail or get lost during the change. */
  async writeDuring(node: Fnd, change: () => Promise<unknown>): Promise<void> {
    let isOver = false
    const writeOn = async () => {
      for (; !isOver; await Bun.sleep(20)) await this.write(node)
    }
    const changing = change().finally(() => {
      isOver = true
    })
    await Promise.all([writeOn(), changing])
    await this.check(node)
  }
}
