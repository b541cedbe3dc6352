/** A node's Redis service in this process, on a real store. Only the clients' sockets are fake. */
import type { Channels } from '../../../src/cluster/link/channels.ts'
import type { RedisConfig } from '../../../src/config/redis.ts'
import type { Receiver, Transport } from '../../../src/http/server/transport.ts'
import { openRedis } from '../../../src/redis/open.ts'
import { openQueueing } from '../../store/queue/calls.ts'
import { temporaryDir } from '../../store/sample.ts'
import { encodeRequest } from './client.ts'

export const mib = 2 ** 20
export const turn = (): Promise<void> => new Promise(resolve => setImmediate(resolve))

export class FakeSocket implements Transport {
  receiver: Receiver | undefined
  progress = 0
  received = ''
  isClosed = false
  isPaused = false
  #unread: PromiseWithResolvers<void> | undefined
  #isReading = true
  #onChange = () => {}

  write(text: string): void {
    if (this.isClosed) return
    this.received += text
    if (!this.#isReading) this.#unread ??= Promise.withResolvers()
    this.#onChange()
  }

  drained(): Promise<void> | undefined {
    return this.#unread?.promise
  }

  pause(): void {
    this.isPaused = true
  }

  resume(): void {
    this.isPaused = false
  }

  end(): void {
    if (this.#isReading) this.destroy()
  }

  destroy(): void {
    if (this.isClosed) return
    this.isClosed = true
    this.setReading(true)
    this.receiver?.closed()
    this.#onChange()
  }

  setReading(isReading: boolean): this {
    this.#isReading = isReading
    if (isReading) this.#unread?.resolve()
    if (isReading) this.#unread = undefined
    return this
  }

  sendRaw(text: string): this {
    if (!this.isClosed) this.receiver?.data(Buffer.from(text, 'latin1'))
    return this
  }

  /** A string is split at its spaces. */
  send(...commands: (string | readonly string[])[]): this {
    const all = commands.map(one => encodeRequest(typeof one === 'string' ? one.split(' ') : one))
    return this.sendRaw(all.join(''))
  }

  /** Returns what arrives until these commands are answered, or undefined after a close. */
  async call(...commands: (string | readonly string[])[]): Promise<string | undefined> {
    const end = '$4\r\ndone\r\n'
    this.received = ''
    this.send(...commands, 'PING done')
    while (!this.isClosed && !this.received.endsWith(end)) {
      await new Promise<void>(resolve => {
        this.#onChange = resolve
      })
    }
    return this.isClosed ? undefined : this.received.slice(0, -end.length)
  }
}

/** The apps are `a`, `b` and `c`, and each has its name as its password. */
export async function openService(limits: Partial<RedisConfig> = {}, monotonicMs?: () => number) {
  const cleanup = new AsyncDisposableStack()
  const store = cleanup.use(await openQueueing(cleanup.use(temporaryDir()).path))
  const apps = new Map(['a', 'b', 'c'].map(name => [name, name]))
  const faults: { cause: unknown; operation: string; appId: string | undefined }[] = []
  const evicted: string[] = []
  const cluster = { isUpgradePending: false }
  const { server, pubsub, keys } = openRedis({
    config: {
      ...{ listen: undefined, appBytes: 64 * mib, valueBytes: mib, connections: 1000 },
      ...{ scriptSteps: 1e6, scriptMemoryBytes: 8 * mib, pipelineDepth: 1000 },
      backlogBytes: 32 * mib,
      ...limits,
    },
    store,
    peers: { channels: {} as Channels, states: () => [], call: () => Promise.reject() },
    apps: () => apps,
    isUpgradePending: () => cluster.isUpgradePending,
    catchUp: async () => {},
    onEvicted: appId => evicted.push(appId),
    onFault: (cause, operation, appId) => faults.push({ cause, operation, appId }),
    ...(monotonicMs && { monotonicMs }),
  })
  cleanup.use(keys)
  cleanup.use(pubsub)
  cleanup.defer(() => server.closeAll())
  server.setPasswords(apps)
  const connect = async (appId: string) => {
    const socket = new FakeSocket()
    cleanup.defer(() => socket.destroy())
    server.accept(socket, 'client:1')
    await socket.call(`AUTH ${appId}`)
    return socket
  }
  const connectMany = (appId: string, count: number) =>
    Promise.all(Array.from({ length: count }, () => connect(appId)))
  const dispose = () => cleanup.disposeAsync()
  return {
    cluster,
    server,
    pubsub,
    faults,
    evicted,
    connect,
    connectMany,
    [Symbol.asyncDispose]: dispose,
  }
}
