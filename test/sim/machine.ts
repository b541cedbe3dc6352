/**
 * The simulation's state machines. `KvMachine` is small and fast: it stores a text for each key,
 * and each client's last response, so that a duplicate request is applied once (thesis §6.3).
 */

import type { ConfState } from '../../src/raft/core/types.ts'
import type { CommittedEntry, StateMachine } from '../../src/raft/ports.ts'
import { isQueueEntry } from '../../src/store/queue/entry.ts'
import { isRedisEntry } from '../../src/store/redis/entry.ts'
import type { RegisterInput, RegisterOutput } from './registers.ts'

/** An immutable state, of a snapshot or of the disk. */
export interface MachineImage {
  readonly index: number
  readonly term: number
  readonly confState: ConfState
  /** Equal on all nodes at the same index, however they reached it. */
  readonly hash: string
  readonly state: unknown
}

/** A state machine without persistence, which the simulation adds. */
export interface SimMachine extends Omit<StateMachine, 'flush' | 'install'> {
  readonly hash: string
  image(): MachineImage
  /** Replaces the current state. */
  restore(image: MachineImage): void
  get(key: string): string
  /** Frees resources other than memory. */
  end(): void
}

/** A client's request, as an entry carries it. `seq` increases by one for each request. */
export interface Request {
  readonly client: number
  readonly seq: number
  readonly input: RegisterInput
}

const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** Pads the encoding to at least `length` bytes. */
export function encodeRequest(request: Request, length: number): Uint8Array {
  return encoder.encode(JSON.stringify(request).padEnd(length))
}

export function decodeRequest(bytes: Uint8Array): Request {
  return JSON.parse(decoder.decode(bytes))
}

interface KvState {
  readonly values: Map<string, string>
  readonly sessions: Map<number, { readonly seq: number; readonly output: RegisterOutput }>
}

export function emptyImage(confState: ConfState): MachineImage {
  const state: KvState = { values: new Map(), sessions: new Map() }
  return { index: 0, term: 0, confState, hash: '0', state }
}

export class KvMachine implements SimMachine {
  #values = new Map<string, string>()
  #sessions: KvState['sessions'] = new Map()
  #index = 0
  #term = 0
  #confState: ConfState
  #hash = '0'

  constructor(image: MachineImage) {
    this.#confState = image.confState
    this.restore(image)
  }

  get appliedIndex(): number {
    return this.#index
  }

  get appliedTerm(): number {
    return this.#term
  }

  get confState(): ConfState {
    return this.#confState
  }

  get hash(): string {
    return this.#hash
  }

  get(key: string): string {
    return this.#values.get(key) ?? ''
  }

  apply(entries: readonly CommittedEntry[]): readonly unknown[] {
    return entries.map(entry => this.#applyOne(entry))
  }

  #applyOne(entry: CommittedEntry): RegisterOutput | undefined {
    const { index, term, kind, bytes, confState } = entry
    this.#index = index
    this.#term = term
    let output: RegisterOutput | undefined
    if (kind !== 'normal') this.#confState = confState ?? this.#confState
    else if (bytes.length > 0 && !isQueueEntry(bytes) && !isRedisEntry(bytes)) {
      output = this.#respond(decodeRequest(bytes))
    }
    const text = `${this.#hash}|${index}|${term}|${decoder.decode(bytes)}|${output?.before}`
    this.#hash = Bun.hash.wyhash(text).toString(36)
    return output
  }

  #respond({ client, seq, input }: Request): RegisterOutput {
    const session = this.#sessions.get(client)
    if (session !== undefined && seq <= session.seq) return session.output
    const before = this.get(input.key)
    const output = { before }
    if (input.kind === 'write' || (input.kind === 'swap' && input.expected === before)) {
      this.#values.set(input.key, input.value)
    }
    this.#sessions.set(client, { seq, output })
    return output
  }

  settle(): void {}

  image(): MachineImage {
    const state: KvState = {
      values: new Map(this.#values),
      sessions: new Map(this.#sessions),
    }
    const confState = this.#confState
    return { index: this.#index, term: this.#term, confState, hash: this.#hash, state }
  }

  restore(image: MachineImage): void {
    const { values, sessions } = image.state as KvState
    this.#values = new Map(values)
    this.#sessions = new Map(sessions)
    this.#index = image.index
    this.#term = image.term
    this.#confState = image.confState
    this.#hash = image.hash
  }

  end(): void {}
}
