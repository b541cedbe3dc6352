/**
 * Random commands and failures of an app, on real processes. After each step, what fnd says must
 * agree with what a visitor gets, and with the workers that the app's database sees.
 */
import { expect, test } from 'bun:test'
import type { WireService } from '../../../src/wire/services.ts'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { randomFrom } from '../../random.ts'
import { rounds, seed } from '../../seed.ts'
import { until } from '../../until.ts'
import { Database } from '../../uptime/shop.ts'

const steps = [
  'deploy shop --name web',
  'deploy shop --name web',
  'restart shop/web',
  'rollback shop/web',
  'config set shop/web BROKEN=web',
  'config set shop/web BROKEN=worker',
  'config set shop/web BROKEN=no',
  'fns scale shop/web worker=2',
  'stop shop',
  'start shop',
  'start shop',
  'crash',
  'outage',
  'repair',
  'repair',
]

class Scenario {
  readonly #work: Workspace
  readonly #database: Database
  #version = 0
  /** The first rollback after a failed deploy may have nothing to undo. */
  #hasDeployFailed = false

  constructor(work: Workspace, database: Database) {
    this.#work = work
    this.#database = database
  }

  async run(step: string): Promise<void> {
    if (step === 'outage' || step === 'repair') this.#database.isUp = step === 'repair'
    if (step === 'crash' || step === 'outage') await this.#work.get('/t/shop/web/quit')
    else await this.#command(step === 'repair' ? 'config set shop/web BROKEN=no' : step)
    let seen = ''
    await until(async () => {
      seen = await this.#disagreement()
      return seen === ''
    }).catch(cause => {
      throw new Error(seen, { cause })
    })
  }

  /** A success must be true at once, without any wait. */
  async #command(line: string): Promise<void> {
    const isDeploy = line.startsWith('deploy')
    if (isDeploy) {
      this.#version += 1
      const types = 'worker: node worker.cjs'
      this.#work.write(this.#database.filesOf('shop', `v${this.#version}`, types))
    }
    const before = await this.#visit()
    const { code, stderr } = await this.#work.run(line)
    const after = await this.#visit()
    console.log(`  exit code ${code}, ${before} -> ${after} ${stderr.trim()}`)
    if (line.startsWith('stop')) expect([code, after]).toEqual([0, '503'])
    else if (stderr.includes('this rollback changes nothing')) {
      expect([code, this.#hasDeployFailed]).toEqual([0, true])
      if (before.startsWith('v') && this.#database.isUp) expect(after).toBe(before)
    } else if (code === 0 && !stderr.includes('warning')) {
      expect(after).toStartWith(isDeploy ? `v${this.#version}` : 'v')
      expect(new Set(this.#database.workers.values())).toEqual(new Set([after]))
    } else if (before.startsWith('v') && this.#database.isUp) {
      expect(after, 'a failed change leaves the site serving').toStartWith('v')
    }
    if (isDeploy) this.#hasDeployFailed = code !== 0
    else if (line.startsWith('rollback')) this.#hasDeployFailed = false
  }

  async #disagreement(): Promise<string> {
    const visit = await this.#visit()
    const [{ states }]: [{ states: WireService[] }] = await this.#work.json('fns list shop')
    const [web, worker] = ['web', 'worker'].map(type => states.find(one => one.type === type))
    const whenServing = visit.startsWith('v') ? ['up', 'crashing'] : ['down']
    const ofWeb = visit === '503' ? ['stopped'] : whenServing
    const connected = this.#database.workers.size
    const whenStarted = connected === worker?.wanted ? ['up', 'crashing'] : ['crashing']
    const ofWorker = visit === '503' && connected === 0 ? ['stopped'] : whenStarted
    if (ofWeb.includes(web?.state ?? '') && ofWorker.includes(worker?.state ?? '')) return ''
    return `a visitor gets ${visit} and ${connected} workers run, but: ${JSON.stringify(states)}`
  }

  #visit(): Promise<string> {
    return this.#work.get('/t/shop/web')
  }
}

test.concurrent.each([
  [1, '--volume data'],
  [3, '--always-on'],
])(
  'on %d nodes with %s, fnd says what visitors get',
  async (count, flags) => {
    const random = randomFrom(seed + count)
    using database = new Database()
    await using cluster = await LocalCluster.start(count)
    using work = new Workspace(cluster.node(count - 1))
    const scenario = new Scenario(work, database)
    await scenario.run(`deploy shop --name web ${flags}`)
    expect(await work.get('/t/shop/web')).toBe('v1')
    for (let at = 0; at < 15 * rounds; at += 1) {
      const step = steps[Math.floor(random() * steps.length)] ?? ''
      console.log(`${count} nodes: ${step}`)
      await scenario.run(step)
    }
  },
  600_000 * rounds,
)
