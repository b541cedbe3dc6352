/**
 * Runs the real state machine in the simulation: `StateDb` on files, with the real code that
 * applies commands and installs snapshots. Each key is an app, with the value in its config.
 */
import { Database } from 'bun:sqlite'
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ConfState } from '../../src/raft/core/types.ts'
import type { CommittedEntry } from '../../src/raft/ports.ts'
import { handleDiskRequest } from '../../src/store/disk/tasks.ts'
import type { DiskWork } from '../../src/store/disk/thread-client.ts'
import type { Outcome } from '../../src/store/state/applied.ts'
import { encodeCommand } from '../../src/store/state/codec.ts'
import { StateDb } from '../../src/store/state/db.ts'
import { encodeConfState } from '../../src/store/state/schema.ts'
import type { MachineImage, Request, SimMachine } from './machine.ts'
import type { RegisterOutput } from './registers.ts'

/** Uses a memory filesystem if there is one, since the load is mostly writes. */
export const parentDir = existsSync('/dev/shm') ? '/dev/shm' : tmpdir()

export function encodeAsCommand({ seq, input }: Request): Uint8Array {
  const value = input.kind === 'read' ? '' : input.value
  const patch = { config: { value } }
  return encodeCommand({ type: 'app.update', id: input.key, atMs: seq, patch }, 2)
}

/** The files of one simulation. */
export class StateDbFiles implements Disposable {
  readonly #dir = mkdtempSync(join(parentDir, 'fnd-sim-'))
  #count = 0

  /** A state with these keys, before the first entry. */
  firstImage(confState: ConfState, keys: readonly string[]): MachineImage {
    const name = 'first'
    const path = join(this.#dir, name)
    new StateDb(path)[Symbol.dispose]()
    const db = new Database(path)
    for (const key of keys) {
      db.run(
        `INSERT INTO apps (id, name, config, annotations, syslog_url, shape, created_ms,
           updated_ms) VALUES (?, ?, '{}', '{}', '', '', 0, 0)`,
        [key, key],
      )
    }
    db.run('UPDATE meta SET conf_state = ?', [encodeConfState(confState)])
    db.run('PRAGMA wal_checkpoint(TRUNCATE)')
    db.close(true)
    return { index: 0, term: 0, confState, hash: 'first', state: name }
  }

  make(image: MachineImage, isRegisters: boolean): StateDbMachine {
    this.#count += 1
    const dir = join(this.#dir, `${this.#count}`)
    mkdirSync(join(dir, 'staged'), { recursive: true })
    return new StateDbMachine(this.#dir, dir, image, isRegisters)
  }

  [Symbol.dispose](): void {
    rmSync(this.#dir, { recursive: true, force: true })
  }
}

/** Does a thread's work synchronously, to keep the simulation deterministic. */
const atOnce: DiskWork = { submit: (request, done) => done(handleDiskRequest(request)) }

export class StateDbMachine implements SimMachine {
  readonly #imagesDir: string
  readonly #dir: string
  readonly #db: StateDb
  /** Whether its results are those of registers, instead of the outcomes of commands. */
  readonly #isRegisters: boolean

  constructor(imagesDir: string, dir: string, image: MachineImage, isRegisters: boolean) {
    this.#isRegisters = isRegisters
    this.#imagesDir = imagesDir
    this.#dir = dir
    copyFileSync(join(imagesDir, String(image.state)), this.#path)
    this.#db = new StateDb(this.#path, { stagedDir: join(dir, 'staged'), thread: atOnce })
  }

  get #path(): string {
    return join(this.#dir, 'state.db')
  }

  get db(): StateDb {
    return this.#db
  }

  get appliedIndex(): number {
    return this.#db.appliedIndex
  }

  get appliedTerm(): number {
    return this.#db.appliedTerm
  }

  get confState(): ConfState {
    return this.#db.confState
  }

  get hash(): string {
    return this.#db.stateHash
  }

  get(key: string): string {
    const row = this.#db.rows.get('SELECT config FROM apps WHERE id = ?', key)
    return JSON.parse(String(row?.config ?? '{}')).value ?? ''
  }

  apply(entries: readonly CommittedEntry[]): readonly (RegisterOutput | Outcome | undefined)[] {
    if (!this.#isRegisters) return this.#db.apply(entries)
    return this.#db.apply(entries).map(outcome => {
      if (outcome?.ok === false) throw new Error(`a command came to ${outcome.code}`)
      return outcome === undefined ? undefined : { before: undefined }
    })
  }

  settle(): void {
    this.#db.settle()
  }

  /** One file for all nodes that are in this state. */
  image(): MachineImage {
    this.#db.settle()
    const { appliedIndex: index, appliedTerm: term, confState, hash } = this
    const state = `${index}-${term}-${hash}`
    const path = join(this.#imagesDir, state)
    if (!existsSync(path)) {
      const db = new Database(this.#path)
      db.run('VACUUM INTO ?', [path])
      db.close(true)
    }
    return { index, term, confState, hash, state }
  }

  restore(image: MachineImage): void {
    const name = String(image.state)
    copyFileSync(join(this.#imagesDir, name), join(this.#dir, 'staged', name))
    let isDone = false
    this.#db.install(name, error => {
      if (error !== undefined) throw error
      isDone = true
    })
    if (!isDone && this.appliedIndex < image.index) throw new Error('not installed at once')
  }

  end(): void {
    this.#db[Symbol.dispose]()
    rmSync(this.#dir, { recursive: true, force: true })
  }
}
