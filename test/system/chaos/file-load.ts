/**
 * Deploys and large queued calls during faults. Meanwhile it checks on the disks that each
 * acknowledged file is on a majority of the voters. As for the log, a wiped node counts until it is
 * removed.
 */

import { createHash, randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { packBundle } from '../../../src/bundler/pack.ts'
import { content } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import type { Cluster, Member } from './member.ts'

const writeEveryMs = 400
const checkEveryMs = 100
/** Bounds the disk space of a long run. */
const filesMax = 1500

export class FileLoad {
  readonly #cluster: Cluster
  readonly #random: () => number
  /** Paths relative to a data directory. */
  readonly files: string[] = []
  /** The machine of each node id, and how often that machine had been wiped at the time. */
  readonly #disks = new Map<number, { readonly member: Member; readonly wipes: number }>()
  readonly #violations = new Set<string>()
  #target: { readonly appId: string; readonly fnId: string } | undefined
  #running: Promise<unknown> = Promise.resolve()
  #isStopped = true
  checks = 0

  constructor(cluster: Cluster, random: () => number) {
    this.#cluster = cluster
    this.#random = random
  }

  get isFull(): boolean {
    return this.files.length >= filesMax
  }

  async start(): Promise<void> {
    const { first } = this.#cluster
    if (this.#target === undefined) {
      const app = await first.api('POST', '/v2/apps', { name: `files-${randomName()}` })
      const fn = await first.api('POST', '/v2/fns', { app_id: app.id, name: 'f', image: 'a/b' })
      this.#target = { appId: app.id, fnId: fn.id }
    }
    this.#isStopped = false
    this.#running = Promise.all([
      this.#repeat(writeEveryMs, () => this.#write()),
      this.#repeat(checkEveryMs, () => this.#check()),
    ])
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#running
  }

  /**
   * Call after the faults. Throws if the invariant was violated, or if a node never gets a file.
   */
  async verify(): Promise<void> {
    if (this.#violations.size > 0) throw new Error([...this.#violations].slice(0, 5).join('\n'))
    for (const member of this.#cluster.members) {
      const hasAll = () => this.files.every(file => holds(member, file))
      await until(hasAll, `${member.name} has every acknowledged file`)
    }
  }

  async #repeat(pauseMs: number, run: () => Promise<void>): Promise<void> {
    for (; !this.#isStopped; await Bun.sleep(pauseMs)) await run()
  }

  async #write(): Promise<void> {
    const { living } = this.#cluster
    const member = living[Math.floor(this.#random() * living.length)]
    if (member === undefined || this.isFull) return
    const file = await (this.#random() < 0.3 ? this.#deploy(member) : this.#enqueue(member))
    if (file !== undefined) this.files.push(file)
  }

  async #deploy(member: Member): Promise<string | undefined> {
    const name = `f${randomName()}`
    await using packed = await packBundle(content({ source: `export default () => '${name}'` }))
    const upload = { bytes: Buffer.concat(await Array.fromAsync(packed.chunks())), timeoutMs: 2000 }
    if ((await member.request('PUT', `/fnd/v1/bundles/${packed.id}`, upload))?.status !== 200)
      return
    const body = { app_id: this.#target?.appId, name, image: `bundle:${packed.id}` }
    const created = await member.request('POST', '/v2/fns', { body, timeoutMs: 2000 })
    return created?.status === 200 ? `bundles/${packed.id}.tar` : undefined
  }

  async #enqueue(member: Member): Promise<string | undefined> {
    const bytes = randomBytes(100_000)
    const headers = { 'fn-invoke-type': 'detached', 'fnd-delay': '30d' }
    const path = `/invoke/${this.#target?.fnId}`
    const response = await member.request('POST', path, { bytes, headers, timeoutMs: 2000 })
    if (response?.status !== 202) return
    return `bodies/${createHash('sha256').update(bytes).digest('hex')}`
  }

  async #check(): Promise<void> {
    const files = [...this.files]
    const seen = await Promise.all(
      this.#cluster.living.map(async member => {
        const { wipes } = member
        const status = await member.status(300)
        if (status !== undefined) this.#disks.set(status.node_id, { member, wipes })
        return status
      }),
    )
    // A deposed leader may not know the voters under which the newest files were acknowledged.
    const term = Math.max(...seen.map(status => status?.term ?? 0))
    const responding = seen.filter(status => status !== undefined).length
    const leader = seen.find(status => status?.role === 'leader' && status.term === term)
    if (leader === undefined || leader.cluster.is_joint || 2 * responding <= seen.length) return
    const { voters } = leader.cluster
    const disks = voters.flatMap(id => this.#disks.get(id) ?? [])
    if (disks.length < voters.length) return
    this.checks += 1
    for (const file of files) {
      const held = disks.filter(({ member, wipes }) => member.wipes > wipes || holds(member, file))
      if (2 * held.length > voters.length) continue
      this.#violations.add(`${file} is on ${held.length} of the voters ${voters}`)
    }
  }
}

function holds({ machine, dataDir }: Member, file: string): boolean {
  return existsSync(machine.outside(join(dataDir, file)))
}

function randomName(): string {
  return randomBytes(6).toString('hex')
}
