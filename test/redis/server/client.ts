/** A small Redis client that shows replies as they are, errors and pushes included. */
import { connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { until } from '../../until.ts'

/** An error is a string that begins with `-`, and a map is a flat array. */
export type Value = string | number | null | Value[]

export function encodeRequest(args: readonly string[]): string {
  return `*${args.length}\r\n${args.map(arg => `$${arg.length}\r\n${arg}\r\n`).join('')}`
}

function decode(text: string, at: number): [Value, number] | undefined {
  const end = text.indexOf('\r\n', at)
  if (end < 0) return undefined
  const [type, line] = [text.charAt(at), text.slice(at + 1, end)]
  const size = Number(line)
  let next = end + 2
  if (type === '_' || ('$*'.includes(type) && size < 0)) return [null, next]
  if (type === ':') return [size, next]
  if ('$='.includes(type)) {
    if (text.length < next + size + 2) return undefined
    return [text.slice(next, next + size), next + size + 2]
  }
  if (!'*%~>'.includes(type)) return [type === '-' ? `-${line}` : line, next]
  const items: Value[] = []
  while (items.length < (type === '%' ? 2 * size : size)) {
    const item = decode(text, next)
    if (item === undefined) return undefined
    items.push(item[0])
    next = item[1]
  }
  return [items, next]
}

export class TestClient implements Disposable {
  readonly socket: Socket
  readonly received: Value[] = []
  isClosed = false
  #text = ''

  /** Connects without authenticating. */
  constructor(url: string, ca?: string) {
    const { hostname: host, port } = new URL(url)
    const address = { host, port: Number(port) }
    this.socket = ca === undefined ? connect(address) : connectTls({ ...address, ca })
    this.socket.on('error', () => {})
    this.socket.on('close', () => {
      this.isClosed = true
    })
    this.socket.on('data', (bytes: Buffer) => {
      this.#text += bytes.toString('latin1')
      for (let one = decode(this.#text, 0); one !== undefined; one = decode(this.#text, 0)) {
        this.received.push(one[0])
        this.#text = this.#text.slice(one[1])
      }
    })
  }

  static async open(url: string, ca?: string): Promise<TestClient> {
    const client = new TestClient(url, ca)
    const reply = await client.call('AUTH', new URL(url).password)
    if (reply !== 'OK') throw new Error(`AUTH: ${reply}`)
    return client
  }

  /** Sends the commands in one write. A string is split at its spaces. */
  send(...commands: (string | readonly string[])[]): this {
    const all = commands.map(one => encodeRequest(typeof one === 'string' ? one.split(' ') : one))
    this.socket.write(all.join(''), 'latin1')
    return this
  }

  /** Returns fewer replies if the connection closes first. */
  async take(count: number): Promise<Value[]> {
    await until(() => this.received.length >= count || this.isClosed, `${count} replies arrive`)
    return this.received.splice(0, count)
  }

  async call(...args: string[]): Promise<Value | undefined> {
    return (await this.send(args).take(1))[0]
  }

  pipeline(...commands: (string | readonly string[])[]): Promise<Value[]> {
    return this.send(...commands).take(commands.length)
  }

  async closed(): Promise<void> {
    await until(() => this.isClosed, 'the connection is closed')
  }

  [Symbol.dispose](): void {
    this.socket.destroy()
  }
}
