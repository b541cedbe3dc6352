/**
 * Clients that write and read through all nodes, and record the history. A register is an app whose
 * config holds one value; a set is the apps with a common name prefix. A request without a response
 * may have taken effect, but a definite refusal must not have.
 */

import { describeVerdict } from '../../sim/linearizability.ts'
import {
  checkRegisters,
  type RegisterInput,
  type RegisterOperation,
  type RegisterOutput,
} from '../../sim/registers.ts'
import type { Member, MemberResponse } from './member.ts'

const timeoutMs = 3000
const thinkMs = 4

/** These errors guarantee that the request had no effect and never will. */
const refusals = new Set([
  'no-leader',
  'no-quorum',
  'not-fresh',
  'disk-full',
  'write-overload',
  'cluster-busy',
  'peer-unreachable',
])

export interface Counts {
  ok: number
  refused: number
  unknown: number
}

/** Operations in order of completion, timed by the clock of this process. */
export class Workload {
  readonly history: RegisterOperation[] = []
  readonly counts: Counts = { ok: 0, refused: 0, unknown: 0 }
  /** Names of apps whose creation was acknowledged. */
  readonly created = new Set<string>()
  /** Apps whose creation has an unknown outcome. */
  readonly uncertain = new Set<string>()
  readonly unexpected: string[] = []
  /** Reads of one's own writes through other nodes. */
  sessionReads = 0
  readonly prefix: string
  readonly #members: readonly Member[]
  readonly #random: () => number
  readonly #consistency: 'linear' | 'local'
  readonly #registers: string[] = []
  /** The apps of this session. */
  readonly #ownApps = new Set<string>()
  #clients: Promise<void>[] = []
  #isStopped = false
  #written = 0

  /** With `local` reads the checker must find violations, which proves that it can. */
  constructor(
    members: readonly Member[],
    prefix: string,
    random: () => number,
    consistency: 'linear' | 'local' = 'linear',
  ) {
    this.#members = members
    this.#consistency = consistency
    this.prefix = prefix
    this.#random = random
  }

  /** Creates the registers, which needs a working cluster, and starts the clients. */
  async start(registers: number, pairsPerMember: number): Promise<void> {
    for (let i = 0; i < registers; i += 1) {
      const app = { name: `${this.prefix}-r${i}`, config: { v: '' } }
      this.#registers.push((await this.#first.api('POST', '/v2/apps', app)).id)
    }
    for (const member of this.#members) {
      for (let i = 0; i < pairsPerMember; i += 1) {
        // A client blocked on a write through a partitioned node would never read from that node.
        this.#clients.push(this.#client(member, 0.2), this.#client(member, 1))
      }
      this.#clients.push(this.#creator(member))
    }
    this.#clients.push(this.#session())
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#clients)
  }

  /** Reads each register once more. */
  async readAll(): Promise<void> {
    for (const member of this.#members) {
      for (const key of this.#registers) await this.#read(member, key)
    }
  }

  get #first(): Member {
    const [first] = this.#members
    if (first === undefined) throw new Error('the workload has no members')
    return first
  }

  #key(): string {
    return this.#registers[Math.floor(this.#random() * this.#registers.length)] ?? ''
  }

  async #client(member: Member, readShare: number): Promise<void> {
    while (!this.#isStopped) {
      if (this.#random() < readShare) await this.#read(member, this.#key())
      else await this.#write(member, this.#key())
      // A machine that is down refuses at once.
      await Bun.sleep(member.isRunning ? thinkMs : 50)
    }
  }

  async #creator(member: Member): Promise<void> {
    for (let i = 0; !this.#isStopped; i += 1) {
      const name = `${this.prefix}-${member.name}-${i}`
      const response = await this.#request(member, 'POST', '/v2/apps', { name })
      if (response === 'unknown') this.uncertain.add(name)
      else if (response !== 'refused') this.created.add(name)
      await Bun.sleep(member.isRunning ? 10 * thinkMs : 100)
    }
  }

  /**
   * Checks read-your-writes: writes through one node, then reads through another with the write's
   * index as the minimum. It must see its own writes without a linearizable read. No other client
   * writes its app.
   */
  async #session(): Promise<void> {
    let app: string | undefined
    for (let i = 0; !this.#isStopped; i += 1) {
      const value = `${i}`
      const config = { v: value }
      const written =
        app === undefined
          ? await this.#request(this.#any(), 'POST', '/v2/apps', {
              name: this.#sessionName(i),
              config,
            })
          : await this.#request(this.#any(), 'PUT', `/v2/apps/${app}`, { config })
      await Bun.sleep(thinkMs)
      if (written === 'refused') continue
      // A write with an unknown outcome could change the app at any later time.
      app = written === 'unknown' ? undefined : written.body.id
      if (written === 'unknown') continue
      if (app !== undefined) this.#ownApps.add(app)
      const index = written.headers.get('fnd-applied-index') ?? ''
      const reader = this.#any()
      const headers = { 'fnd-consistency': 'local', 'fnd-min-index': index }
      const read = await reader.request('GET', `/v2/apps/${app}`, { timeoutMs, headers })
      if (read?.status === 503 || read === undefined) continue
      this.sessionReads += 1
      if (read.body.config?.v === value) continue
      const seen = `${reader.name} at index ${index} or later shows ${JSON.stringify(read.body)}`
      this.unexpected.push(`after the write of ${value} to ${app}: ${seen}`)
    }
  }

  #sessionName(i: number): string {
    return `${this.prefix}-r${1000 + i}`
  }

  #any(): Member {
    return this.#members[Math.floor(this.#random() * this.#members.length)] ?? this.#first
  }

  async #write(member: Member, key: string): Promise<void> {
    const value = `${++this.#written}`
    const invokedAt = performance.now()
    const response = await this.#request(member, 'PUT', `/v2/apps/${key}`, { config: { v: value } })
    if (response === 'refused') return
    const output = response === 'unknown' ? undefined : { before: undefined }
    this.#record({ kind: 'write', key, value }, output, invokedAt)
  }

  async #read(member: Member, key: string): Promise<void> {
    const invokedAt = performance.now()
    const response = await this.#request(member, 'GET', `/v2/apps/${key}`)
    if (response === 'refused' || response === 'unknown') return
    this.#record({ kind: 'read', key }, { before: response.body.config?.v ?? '' }, invokedAt)
  }

  #record(input: RegisterInput, output: RegisterOutput | undefined, invokedAt: number): void {
    this.history.push({ input, output, invokedAt, returnedAt: performance.now() })
  }

  async #request(
    member: Member,
    method: string,
    path: string,
    body?: unknown,
  ): Promise<MemberResponse | 'refused' | 'unknown'> {
    const response = await member.request(method, path, {
      timeoutMs,
      headers: { 'fnd-consistency': this.#consistency },
      ...(body === undefined ? {} : { body }),
    })
    if (response !== undefined && response.status < 300) {
      this.counts.ok += 1
      return response
    }
    const isRefusal = response !== undefined && refusals.has(response.code)
    const isOutage = response === undefined || response.status === 503
    if (!isOutage && !isRefusal) {
      this.unexpected.push(`${member.name} ${method} ${path}: ${JSON.stringify(response?.body)}`)
    }
    this.counts[isRefusal ? 'refused' : 'unknown'] += 1
    return isRefusal ? 'refused' : 'unknown'
  }

  /** Describes each violation found. Call it after `stop`, on a healthy cluster. */
  async violations(): Promise<string[]> {
    const verdict = checkRegisters(this.history)
    const found = [...this.unexpected]
    if (verdict.kind !== 'linearizable') found.push(describeVerdict(verdict))
    for (const member of this.#members) {
      const names = await this.#names(member)
      const lost = [...this.created].filter(name => !names.has(name))
      const strange = [...names].filter(
        name => !this.created.has(name) && !this.uncertain.has(name) && !/-r\d+$/.test(name),
      )
      if (lost.length > 0) found.push(`${member.name} lost what was acknowledged: ${lost}`)
      if (strange.length > 0) found.push(`${member.name} has what was refused: ${strange}`)
    }
    return found
  }

  /** Names of this workload's apps, as a member lists them. */
  async #names(member: Member): Promise<Set<string>> {
    const names = new Set<string>()
    for (let cursor = ''; ;) {
      const query = cursor === '' ? '' : `&cursor=${encodeURIComponent(cursor)}`
      const page = await member.request('GET', `/v2/apps?per_page=100${query}`, {
        headers: { 'fnd-consistency': 'linear' },
      })
      if (page?.status !== 200) throw new Error(`${member.name} cannot list its apps`)
      for (const { name } of page.body.items as { name: string }[]) {
        if (name.startsWith(`${this.prefix}-`)) names.add(name)
      }
      cursor = page.body.next_cursor ?? ''
      if (cursor === '') return names
    }
  }

  /** Deletes the workload's apps, so that later rounds do not get slower. */
  async clear(): Promise<void> {
    const ids: string[] = [...this.#registers, ...this.#ownApps]
    for (const name of this.created) {
      const { items } = await this.#first.api('GET', `/v2/apps?name=${name}`)
      if (items[0] !== undefined) ids.push(items[0].id)
    }
    await Promise.all(ids.map(id => this.#first.request('DELETE', `/v2/apps/${id}`)))
  }
}
