/** A volume with PostgreSQL servers, whose snapshots are taken and recovered in this process. */
import { chmodSync, chownSync, closeSync, existsSync, mkdirSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { removeTree } from '../../../src/exec/files/remove-tree.ts'
import { makeSubvolume } from '../../../src/volumes/disk/btrfs.ts'
import {
  Capture,
  type Captured,
  type CaptureRequest,
  type KeptWatch,
} from '../../../src/volumes/disk/capture.ts'
import { checkOut, sealCheckout } from '../../../src/volumes/disk/checkout.ts'
import { scratchDir } from '../../files.ts'
import { asNobody, binDirOf, type Launch, nobody, Server, type Version } from './server.ts'

export interface SnapshotOptions extends Partial<CaptureRequest> {
  readonly beforePause?: () => unknown
}

export interface Snapshot extends Captured {
  /** Whether it equals the files at its instant. */
  readonly isFull: boolean
}

const templates = scratchDir()
chownSync(templates, nobody, nobody)

export class SavedVolume implements AsyncDisposable {
  readonly dir: string
  readonly data: string
  readonly packsDir: string
  readonly #version: Version
  readonly #launch: Launch
  readonly #servers: Server[] = []
  #watch: KeptWatch | undefined

  constructor(version: Version, launch: Launch, parent = tmpdir()) {
    this.dir = mkdtempSync(join(parent, 'fnd-pg-'))
    this.data = join(this.dir, 'home/files/data')
    this.packsDir = join(this.dir, 'packs')
    makeSubvolume(join(this.dir, 'home'), this.dir)
    this.#version = version
    this.#launch = launch
    for (const dir of [this.data, this.packsDir]) mkdirSync(dir, { recursive: true })
    chmodSync(this.dir, 0o777)
  }

  /** Creates a data directory with segments of 1 MiB, and a server that has not started. */
  async addServer(name = 'pg'): Promise<Server> {
    const bin = await binDirOf(this.#version)
    const template = join(templates, this.#version)
    const flags = ['-U', 'postgres', '--no-sync', '--wal-segsize=1', '--data-checksums']
    if (!existsSync(template))
      await $`${asNobody} ${bin}/initdb ${flags} ${template}`.cwd('/').quiet()
    await $`cp -a ${template} ${this.data}/${name}`
    const server = new Server(bin, this.dir, join(this.data, name), this.#launch)
    this.#servers.push(server)
    return server
  }

  /** Takes a frequent snapshot, and checks it out for `recover`. */
  async snapshot(options?: SnapshotOptions): Promise<Snapshot> {
    let isFull = false
    const captured = await this.save(options, async ({ root }) => {
      const dir = join(this.dir, 'copy')
      removeTree(dir)
      checkOut({ dir, packsDir: this.packsDir, root, isDurable: false })
      sealCheckout(dir)
      const diff = $`diff -rq --no-dereference ${dir}/files/data ${this.data}`
      isFull = (await diff.quiet().nothrow()).exitCode === 0
    })
    return { ...captured, isFull }
  }

  beginCapture(options: Partial<CaptureRequest> = {}): Capture {
    const { dir, packsDir } = this
    const dirs = { dir: join(dir, 'home'), packsDir, draftsDir: join(dir, 'drafts') }
    const defaults = { damaged: [], limitBytes: 2 ** 33, compacts: false, watchedFilesMin: 2000 }
    return new Capture({ ...dirs, ...defaults, isFrequent: true, ...options })
  }

  async save(
    { beforePause, ...options }: SnapshotOptions = {},
    whileFrozen?: (captured: Captured) => Promise<void>,
  ): Promise<Captured> {
    using capture = this.beginCapture(options)
    if (this.#watch !== undefined) capture.resume(this.#watch)
    this.#watch = undefined
    capture.copyAhead()
    await beforePause?.()
    await using thaws = new AsyncDisposableStack()
    for (const server of this.#servers) thaws.use(await server.freeze())
    capture.copyRest()
    if (whileFrozen === undefined) await thaws.disposeAsync()
    const captured = capture.finish()
    this.#watch = capture.keepWatch()
    await whileFrozen?.(captured)
    return captured
  }

  /** Starts a server on the last checkout, checks its tables, and returns the result of a query. */
  async recover(query: string, name = 'pg', ...settings: string[]): Promise<string> {
    const dataDir = join(this.dir, 'copy/files/data', name)
    await using server = new Server(await binDirOf(this.#version), this.dir, dataDir)
    await server.start('fsync=off', ...settings)
    await server.check()
    return await server.sql(query)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const server of this.#servers) await server[Symbol.asyncDispose]()
    if (this.#watch !== undefined) closeSync(this.#watch.fd)
    removeTree(this.dir)
  }
}
