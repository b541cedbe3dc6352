/** A connection to the Redis from which keys are imported. */
import { connect, isIP, type Socket } from 'node:net'
import { unescape as decodePercents } from 'node:querystring'
import { connect as connectWithTls } from 'node:tls'
import { CliError } from '../../../base/cli-error.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import { ErrorReply, encodeCommand, type OpenDatabase, ReplyReader, type Send } from './resp.ts'

export interface RedisUrl {
  readonly host: string
  readonly port: number
  readonly hasTls: boolean
  readonly user: Bytes
  readonly password: Bytes
  /** Undefined if the URL names none. */
  readonly database: number | undefined
}

export interface Trust {
  readonly ca?: string[]
  readonly rejectUnauthorized: boolean
}

/** A server that speaks another protocol may never reply. */
const firstReplyMsMax = 15_000
const silenceMsMax = 60_000

export const utf8Bytes = (text: string): Bytes => Buffer.from(text).toString('latin1')

/** The error does not repeat the text, which may hold a password. */
export function parseRedisUrl(text: string): RedisUrl {
  const url = URL.parse(text)
  const path = /^\/?(\d*)$/.exec(`${url?.pathname}${url?.search}${url?.hash}`)
  if (!url?.hostname || !/^(redis|valkey)s?:$/.test(url.protocol) || path === null) {
    throw new CliError('usage', 'the source is not the URL of a Redis', {
      hint: 'write redis://user:password@host:6379/0, or rediss:// for TLS, without a query; percent-encode / ? # in the password',
    })
  }
  return {
    host: url.hostname.replace(/^\[|\]$/g, ''),
    port: Number(url.port || 6379),
    hasTls: ['rediss:', 'valkeys:'].includes(url.protocol),
    // As for redis-cli, a single word before the @ is the password.
    user: url.password === '' ? '' : utf8Bytes(decodePercents(url.username)),
    password: utf8Bytes(decodePercents(url.password || url.username)),
    database: path[1] ? Number(path[1]) : undefined,
  }
}

/** A Redis without `AUTH` repeats the arguments, and may shorten or alter them. */
function hidePassword(message: string, password: Bytes): string {
  const text = message.replace(/,? with args beginning with.*/s, '')
  return password === '' ? text : text.replaceAll(password, '***')
}

export class RedisConnection implements Disposable {
  readonly #url: RedisUrl
  readonly #socket: Socket
  readonly #chunks: AsyncIterator<Buffer>
  #failure: Error | undefined
  #hasReplied = false
  #database = 0

  constructor(url: RedisUrl, trust: Trust) {
    const { host, port } = url
    const name = isIP(host) ? {} : { servername: host }
    this.#url = url
    this.#socket = url.hasTls
      ? connectWithTls({ host, port, ...name, ...trust })
      : connect(port, host)
    this.#socket.setNoDelay().on('error', cause => {
      this.#failure ??= cause
    })
    this.#chunks = this.#socket[Symbol.asyncIterator]()
  }

  /** Authenticates, and selects the database. */
  async logIn(): Promise<void> {
    const { user, password, database = 0 } = this.#url
    this.#database = database
    const replies = await this.send([
      ...(password === '' ? [] : [user === '' ? ['AUTH', password] : ['AUTH', user, password]]),
      ...(database === 0 ? [] : [['SELECT', String(database)]]),
      ['SCAN', '0', 'COUNT', '1'],
    ])
    const refusal = replies.find(reply => reply instanceof ErrorReply)
    if (refusal === undefined) return
    const reason = hidePassword(refusal.message, password)
    throw new CliError('failed', `the source refused access: ${reason}`, {
      hint: 'check the user, password and database in redis://user:password@host:6379/0',
    })
  }

  readonly send: Send = async commands => {
    const reader = new ReplyReader()
    this.#socket.write(commands.map(encodeCommand).join(''), 'latin1')
    while (reader.replies.length < commands.length) reader.feed(await this.#receive())
    return reader.replies
  }

  readonly open: OpenDatabase = async database => {
    await this.#select(database)
    return async commands => {
      await this.#select(database)
      return this.send(commands)
    }
  }

  async #select(database: number): Promise<void> {
    if (database === this.#database) return
    const [reply] = await this.send([['SELECT', String(database)]])
    if (reply instanceof ErrorReply) {
      throw new CliError('failed', `the source refused database ${database}: ${reply.message}`, {
        hint: 'give its user +select, or end the URL with /0 to import only that database',
      })
    }
    this.#database = database
  }

  async #receive(): Promise<Buffer> {
    const waitMs = this.#hasReplied ? silenceMsMax : firstReplyMsMax
    const giveUp = () => this.#socket.destroy(new Error(`no reply for ${waitMs / 1000} s`))
    const timer = setTimeout(giveUp, waitMs)
    const next = await this.#chunks.next().catch(() => undefined)
    clearTimeout(timer)
    if (next === undefined || next.done) throw this.#describeFailure()
    this.#hasReplied = true
    return next.value
  }

  #describeFailure(): CliError {
    const cause = this.#failure
    const reason = cause?.message || Object(cause).code || 'it closed the connection'
    const where = `the source at ${this.#url.host}:${this.#url.port}`
    if (this.#hasReplied) return new CliError('unreachable', `lost ${where}: ${reason}`, { cause })
    const hint = /cert/i.test(reason)
      ? 'pass its CA with --source-ca, or accept any certificate with --source-insecure'
      : 'this machine must be able to connect to it; use rediss:// with TLS, and redis:// without'
    return new CliError('unreachable', `cannot reach ${where}: ${reason}`, { hint, cause })
  }

  [Symbol.dispose](): void {
    this.#socket.destroy()
  }
}
