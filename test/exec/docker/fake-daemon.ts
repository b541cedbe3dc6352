/**
 * A real launcher on a fake daemon, which has the containers of an earlier run. They exit only when
 * the test says so, and any request can be made to fail.
 */

import { mkdtempSync, rmSync } from 'node:fs'
import { createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { assert } from '../../../src/base/errors.ts'
import { readConfig } from '../../../src/config/config.ts'
import { fnLabel, nodeLabel } from '../../../src/exec/docker/container/container-spec.ts'
import { Engine } from '../../../src/exec/docker/daemon/engine.ts'
import { ContainerLauncher } from '../../../src/exec/docker/launcher.ts'
import type { ServiceLabel } from '../../../src/exec/docker/survivors/label.ts'
import { ServiceRecords } from '../../../src/exec/service/records.ts'

export const dbLabel: ServiceLabel = {
  fnId: 'F',
  routeId: 'F',
  process: 'web',
  version: 'v1',
  options: 'o1',
  volume: 'shop/db',
}

export class FakeContainer {
  readonly id = crypto.randomUUID()
  /** The requests that fail: `json`, `attach`, `kill` or `delete`. */
  readonly failing = new Set<string>()
  readonly streams: Socket[] = []
  readonly #label: ServiceLabel
  labels: Record<string, string> = { [nodeLabel]: 'node' }
  networkMode = 'bridge'
  result = { ExitCode: 0, OOMKilled: false }
  state: 'running' | 'signalled' | 'exited' | 'killed' = 'running'
  /** Called while fnd waits for the response to a request. */
  onRequest: ((action: string) => void) | undefined

  constructor(label: ServiceLabel) {
    this.#label = label
  }

  get isRunning(): boolean {
    return this.state === 'running' || this.state === 'signalled'
  }

  exit(): void {
    this.state = 'exited'
    for (const stream of this.streams) stream.end()
  }

  /** The fields of both a list and an inspection. */
  toJSON() {
    const Labels = {
      ...this.labels,
      [fnLabel]: this.#label.fnId,
      'fnd.io/service': JSON.stringify(this.#label),
    }
    return {
      Id: this.id,
      Name: `/${this.id}`,
      Created: new Date(0),
      Labels,
      Config: { Labels },
      HostConfig: { NetworkMode: this.networkMode },
      State: { Running: this.isRunning, Paused: false, Pid: 0, ...this.result },
      Mounts: this.#label.volume ? [{ Source: '/data/volumes/id/1/files/data' }] : [],
    }
  }
}

export class FakeDaemon implements AsyncDisposable {
  readonly launcher: ContainerLauncher
  readonly dataDir = mkdtempSync(join(tmpdir(), 'fnd-daemon-'))
  /** The options of each request to create a container. */
  readonly creations: Record<string, unknown>[] = []
  refusesCreation = false
  /** The actions whose requests lose their connection. */
  readonly dropped = new Set<string>()
  readonly #containers = new Map<string, FakeContainer>()
  readonly #resources = new DisposableStack()

  constructor() {
    const dir = this.dataDir
    this.#resources.defer(() => rmSync(dir, { recursive: true }))
    const server = createServer(socket => {
      socket.on('error', () => undefined)
      socket.once('data', head => this.#serve(socket, String(head)))
    }).listen(join(dir, 'docker.sock'))
    this.#resources.defer(() => void server.close())
    const read = readConfig({}, { DOCKER_HOST: `unix://${dir}/docker.sock` })
    assert(read.ok, 'the configuration of a test is valid')
    const { docker: config, exec: limits } = read.config
    const engine = new Engine({ config, onState: () => undefined })
    // This ends only its pings, which would take a busy machine for a daemon that is down.
    engine.close()
    this.launcher = new ContainerLauncher({
      engine,
      config,
      limits,
      nodeId: 'node',
      dataDir: dir,
      serverSettings: '',
      keepPolicy: { wantedOf: () => undefined, catchUp: async () => true },
      records: new ServiceRecords({ output: () => undefined }),
      output: { output: () => undefined },
      resumeLog: async () => new DisposableStack(),
      stopTimeoutMsOf: () => 600_000,
      newId: () => crypto.randomUUID(),
      onNotice: () => undefined,
    })
  }

  add(label: Partial<ServiceLabel> = {}): FakeContainer {
    const container = new FakeContainer({ ...dbLabel, ...label })
    this.#containers.set(container.id, container)
    return container
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const container of this.#containers.values()) container.exit()
    const containers = this.launcher.survivors.list().map(one => one.container)
    await Promise.all(containers.filter(one => !one.isLeftRunning).map(one => one.remove()))
    await this.launcher.close()
    this.#resources.dispose()
  }

  #list(request: string): FakeContainer[] {
    const nodeId = new RegExp(`${nodeLabel}=(\\w+)`).exec(request)?.[1]
    const all = [...this.#containers.values()]
    return all.filter(({ labels }) => nodeId === undefined || labels[nodeLabel] === nodeId)
  }

  #create(socket: Socket, received: string): void {
    const [head = '', body = ''] = received.split('\r\n\r\n')
    if (Buffer.byteLength(body) < Number(/^content-length: (\d+)/im.exec(head)?.[1]))
      return void socket.once('data', more => this.#create(socket, received + more))
    this.creations.push(JSON.parse(body))
    if (this.refusesCreation) respond(socket, 500, { message: 'create failed' })
    else respond(socket, 201, { Id: this.add().id })
  }

  #serve(socket: Socket, head: string): void {
    const [, id, action = 'delete'] = /^\w+ \/containers\/([\w-]+)(?:\/(\w+))?/.exec(head) ?? []
    if (/^GET \/(?:info|version|images)\b/.test(head)) return respond(socket, 200, { Config: {} })
    if (id === undefined) return respond(socket, 200)
    if (id === 'create') return this.#create(socket, head)
    if (id === 'json') return respond(socket, 200, this.#list(decodeURIComponent(head)))
    if (this.dropped.has(action)) return void socket.destroy()
    const container = this.#containers.get(id)
    if (container === undefined) return respond(socket, 404, { message: 'no such container' })
    container.onRequest?.(action)
    if (container.failing.has(action)) return respond(socket, 500, { message: `${action} failed` })
    switch (action) {
      case 'attach':
        container.streams.push(socket)
        socket.write('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n')
        return
      case 'kill':
        if (container.isRunning) container.state = 'signalled'
        return respond(socket, 204)
      case 'delete':
        if (container.isRunning) container.state = 'killed'
        this.#containers.delete(id)
        return respond(socket, 204)
      default:
        return respond(socket, 200, action === 'json' ? container : undefined)
    }
  }
}

function respond(socket: Socket, status: number, value?: object): void {
  const body = JSON.stringify(value) ?? ''
  const head = `HTTP/1.1 ${status} -\r\nConnection: close\r\nContent-Length: ${body.length}`
  socket.end(`${head}\r\n\r\n${body}`)
}
