/** Queued calls with keys, of which some crash their instance and some hang. */

import type { Cluster } from '../member.ts'
import { uploadSource } from './functions.ts'
import { CallRecorder } from './recorder.ts'
import type { Loss } from './verdict.ts'

/** Reports that it is running, by the clock that all machines share. It ignores being stopped. */
const source = `export default {
  async fetch(request) {
    const { key, kind } = await request.json()
    const run = [key, crypto.randomUUID(), Date.now()].join(' ')
    const hangs = kind === 'hangs' && request.headers.get('fnd-attempt') === '1'
    if (hangs) process.on('SIGTERM', () => {})
    for (let step = 0; hangs || step < 5; step++) {
      book.write(run + ' ' + Date.now() + '\\n')
      await Bun.sleep(50)
      if (kind === 'crashes' && step === 2) process.exit(1)
    }
    return new Response('done')
  }
}`
const keys = 6
const pauseMs = 200
/** A leader may give up on a node's attempts shortly after the node is back. */
const noticeMs = 2000

type Submit = (fnId: string, name: number, body: string, headers: object) => Promise<string>

interface Run extends Loss {
  readonly key: string
}

export class Jobs implements Disposable {
  readonly #cluster: Cluster
  readonly #recorder: CallRecorder
  /** The state in which each call must end. */
  readonly #expected = new Map<string, 'done' | 'failed'>()
  #fnId = ''
  #isStopped = false

  constructor(cluster: Cluster) {
    this.#cluster = cluster
    this.#recorder = new CallRecorder(cluster.machines.clientAddress)
  }

  [Symbol.dispose](): void {
    this.#recorder[Symbol.dispose]()
  }

  async deploy(): Promise<void> {
    const { first } = this.#cluster
    const config = { BOOK: this.#recorder.address }
    const app = await first.api('POST', '/v2/apps', { name: 'jobs', config })
    const fn = await first.api('POST', '/v2/fns', {
      app_id: app.id,
      name: 'mixed',
      image: await uploadSource(first, source),
      memory: 64,
      timeout: 1,
      annotations: { 'fnd.io/concurrency': 20, 'fnd.io/retry-delay': '20ms' },
    })
    this.#fnId = fn.id
  }

  async run(submit: Submit): Promise<void> {
    for (let name = 1; !this.#isStopped; name++) {
      const kind = name % 17 === 3 ? 'crashes' : name % 13 === 1 ? 'hangs' : 'sound'
      const key = `k${name % keys}`
      const id = await submit(this.#fnId, name, JSON.stringify({ key, kind }), { 'fnd-key': key })
      this.#expected.set(id, kind === 'crashes' ? 'failed' : 'done')
      await Bun.sleep(pauseMs)
    }
  }

  stop(): void {
    this.#isStopped = true
  }

  /** All calls must have finished. The times of `losses` are on the wall clock. */
  async judge(losses: readonly Loss[]) {
    let failedCrashers = 0
    let wrongOutcome = 0
    for (const [id, expected] of this.#expected) {
      const { state } = await this.#cluster.first.api('GET', `/fnd/v1/calls/${id}`)
      if (state !== expected) wrongOutcome += 1
      else if (state === 'failed') failedCrashers += 1
    }
    const widened = losses.map(loss => ({ ...loss, toMs: loss.toMs + noticeMs }))
    const connected = this.#runs().filter(
      run => !widened.some(loss => loss.address === run.address && intersects(loss, run)),
    )
    if (connected.length === 0) throw new Error('no job ran on a connected node')
    const overlapped = connected.filter(run =>
      connected.some(other => other !== run && other.key === run.key && intersects(other, run)),
    ).length
    return { failedCrashers, wrongOutcome, overlapped }
  }

  #runs(): Run[] {
    const runs = new Map<string, Run>()
    for (const [line, [start]] of this.#recorder.starts) {
      const [key = '', id = '', fromMs, toMs] = line.split(' ')
      runs.set(id, {
        key,
        address: start?.address ?? '',
        fromMs: Number(fromMs),
        toMs: Number(toMs),
      })
    }
    return [...runs.values()]
  }
}

function intersects(a: Loss, b: Loss): boolean {
  return a.fromMs < b.toMs && b.fromMs < a.toMs
}
