/** A real `redis-server` to compare with, and a seeded generator of commands. */
import { mkdtempSync, rmSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Args } from '../../../src/redis/types.ts'
import { parseValue, type Value } from '../../redis/commands/memory.ts'
import { seeded } from '../../seed.ts'
import { until } from '../../until.ts'

/** `FND_REDIS_ROUNDS=100` makes a long run, with the commit's seed. The short run never varies. */
export const rounds = Number(process.env.FND_REDIS_ROUNDS ?? 2)
const seed = process.env.FND_REDIS_ROUNDS === undefined ? 0 : seeded().seed

export class Peer {
  readonly isVersion70 = Bun.spawnSync(['redis-server', '--version']).stdout.includes('v=7.0.')
  private readonly dir = mkdtempSync(join(tmpdir(), 'fnd-redis-'))
  readonly path = join(this.dir, 'socket')
  private readonly server = Bun.spawn(
    ['redis-server', '--port', '0', '--unixsocket', this.path, '--save', ''],
    { cwd: this.dir, stdout: 'ignore' },
  )
  private socket: Socket | undefined

  async start(): Promise<void> {
    this.socket = await this.connect()
  }

  /** Opens a further connection, which ends with the server. */
  async connect(): Promise<Socket> {
    const tryConnect = () =>
      new Promise<Socket | undefined>(resolve => {
        const socket = connect(this.path, () => resolve(socket))
        socket.on('error', () => resolve(undefined))
      })
    return (await until(tryConnect, 'redis-server listens')).setEncoding('latin1')
  }

  /** Returns a reply for each command, or all values up to the one that `isLast` accepts. */
  send(
    commands: readonly Args[],
    socket = this.socket as Socket,
    isLast?: (value: Value) => boolean,
  ): Promise<Value[]> {
    const bulks = (args: Args) => args.map(arg => `$${arg.length}\r\n${arg}\r\n`).join('')
    socket.write(commands.map(args => `*${args.length}\r\n${bulks(args)}`).join(''), 'latin1')
    return new Promise((resolve, reject) => {
      const values: Value[] = []
      let text = ''
      const onClose = () => reject(new Error(`redis-server ended at ${commands[values.length]}`))
      const onData = (more: string) => {
        text += more
        for (let next = parseValue(text); next; next = parseValue(text)) {
          values.push(next[0])
          text = text.slice(next[1])
        }
        if (isLast ? !isLast(values.at(-1) ?? null) : values.length < commands.length) return
        socket.off('data', onData).off('close', onClose)
        resolve(values)
      }
      socket.on('data', onData).on('close', onClose)
    })
  }

  async stop(): Promise<void> {
    this.socket?.destroy()
    this.server.kill('SIGKILL')
    await this.server.exited
    rmSync(this.dir, { recursive: true })
  }
}

export class Dice {
  private state: number

  constructor(name: string) {
    this.state = seed ^ Bun.hash.crc32(name)
  }

  below(limit: number): number {
    this.state = (this.state + 0x9e3779b9) | 0
    let mixed = Math.imul(this.state ^ (this.state >>> 16), 0x21f0aaad)
    mixed = Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97)
    return ((mixed ^ (mixed >>> 15)) >>> 0) % limit
  }

  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)] as T
  }

  times<T>(count: number, make: () => T): T[] {
    return Array.from({ length: count }, make)
  }
}
