/** A server that stands for a database, and callers that leave while a handler works with it. */
import { connect } from 'node:http2'
import { until } from '../../until.ts'

/** Handlers that await `work(key)` make two writes, between which the test holds them. */
export const workSource = `const note = text => fetch(process.env.NOTEBOOK + text)
const work = async key => {
  await note(key + '/begun')
  await note(key + '/done')
}
`

export class Notebook implements AsyncDisposable {
  readonly notes: string[] = []
  readonly #gates = new Map<string, () => void>()
  readonly #server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    fetch: async request => {
      const text = new URL(request.url).pathname.slice(1)
      this.notes.push(text)
      if (text.endsWith('/begun')) await new Promise<void>(open => this.#gates.set(text, open))
      return new Response()
    },
  })

  get url(): string {
    return this.#server.url.href
  }

  async waitFor(text: string): Promise<void> {
    await until(() => this.notes.includes(text), `the handler has noted ${text}`, 20_000)
  }

  /** Lets the handler go on, and waits for its second write. */
  async finish(key: string): Promise<void> {
    this.#gates.get(`${key}/begun`)?.()
    await this.waitFor(`${key}/done`)
  }

  /** Posts `key`, and disconnects once the handler has begun. */
  async callAndLeave(url: string, key: string, protocol: 'h1' | 'h2' = 'h1'): Promise<void> {
    const leave = protocol === 'h1' ? postOverHttp1(url, key) : postOverHttp2(url, key)
    await this.waitFor(`${key}/begun`)
    leave()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server.stop(true)
  }
}

function postOverHttp1(url: string, body: string): () => void {
  const caller = new AbortController()
  const init = { method: 'POST', body, headers: { 'x-key': body }, signal: caller.signal }
  void fetch(url, init)
    .then(response => response.text())
    .catch(() => undefined)
  return () => caller.abort()
}

function postOverHttp2(url: string, body: string): () => void {
  const { origin, pathname } = new URL(url)
  const session = connect(origin, { rejectUnauthorized: false })
  const stream = session.request({ ':method': 'POST', ':path': pathname, 'x-key': body })
  stream.on('error', () => undefined).end(body)
  return () => {
    stream.close(8)
    session.close()
  }
}
