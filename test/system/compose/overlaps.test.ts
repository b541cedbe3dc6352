/**
 * Deploys overlap on three nodes, while clients and leaders are killed. No version may ever start
 * without its migration. For a longer run, set `OVERLAP_ROUNDS=50`.
 */
import { expect, test } from 'bun:test'
import type { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, type Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { startDaemons, startDockerCluster } from '../docker/cluster.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import { binaryOf, lastRelease } from '../upgrade/releases.ts'

const faults = ['none', 'client', 'leader', 'both'] as const
const rounds = Number(process.env.OVERLAP_ROUNDS ?? faults.length)
const waitMs = 120_000

/** Stands for the database. A migration lasts for as long as its request is held here. */
class Ledger implements Disposable {
  readonly migrated: string[] = []
  readonly started = new Set<string>()
  readonly violations: string[] = []
  gate = Promise.withResolvers<void>()
  migration: { name: string; signal: AbortSignal } | undefined
  readonly server = Bun.serve({ port: 0, idleTimeout: 0, fetch: request => this.#handle(request) })

  async #handle({ url, signal }: Request): Promise<Response> {
    const [, event, name = ''] = new URL(url).pathname.split('/')
    if (event === 'start') {
      this.started.add(name)
      if (!this.migrated.includes(name)) this.violations.push(`${name} started too early`)
      return new Response()
    }
    if (this.migration?.signal.aborted === false)
      this.violations.push(`${name} migrated beside ${this.migration.name}`)
    this.migration = { name, signal }
    await this.gate.promise
    await Bun.sleep(300)
    if (!signal.aborted) this.migrated.push(name)
    if (this.migration?.name === name) this.migration = undefined
    return new Response()
  }

  [Symbol.dispose](): void {
    void this.server.stop(true)
  }
}

function stackOf(name: string, ledger: string): Record<string, string> {
  const common = { image: 'box:1', pull_policy: 'never', stop_grace_period: '1s', mem_limit: '64m' }
  const serve = `echo ${name} > /www/index.html && exec httpd -f -p 80 -h /www`
  const web = {
    ...common,
    command: ['sh', '-c', `wget -qO- ${ledger}/start/${name} && ${serve}`],
    ports: [80],
    depends_on: { migrate: { condition: 'service_completed_successfully' } },
  }
  const migrate = { ...common, command: ['wget', '-qO-', `${ledger}/migrate/${name}`] }
  return { 'compose.yaml': JSON.stringify({ name: 'shop', services: { migrate, web } }) }
}

async function leaderOf(cluster: LocalCluster): Promise<Fnd> {
  await cluster.waitUntilHealthy()
  return cluster.node((await cluster.node(0).api('GET', '/fnd/v1/nodes')).leader_id - 1)
}

test(
  `${rounds} rounds of overlapping deploys never start code without its migration`,
  async () => {
    await using resources = new AsyncDisposableStack()
    const daemons = await startDaemons(resources, 3)
    const [daemon] = daemons
    await makeServiceImage(daemon.docker, 'httpd', 'box:1', ['CMD ["true"]'])
    const cluster = await startDockerCluster(resources, daemons)
    const ledger = resources.use(new Ledger())
    const released = await binaryOf(lastRelease)
    const deploy = (name: string, node: Fnd, program = binary) => {
      const files = stackOf(name, `http://${daemon.gateway}:${ledger.server.port}`)
      const work = resources.use(new Workspace(node, files))
      const env = { DOCKER_HOST: daemon.host }
      return Object.assign(work.start('deploy compose.yaml', { program, env }), { name, work })
    }
    for (let round = 0; round < rounds; round++) {
      const fault = faults[round % faults.length]
      const leader = await leaderOf(cluster)
      ledger.gate = Promise.withResolvers()
      const first = deploy(`a${round}`, cluster.node(round % 3))
      const begun = until(() => ledger.migration?.name === first.name, 'a migration', waitMs)
      expect(await Promise.race([begun, first.ended])).toBe(true)
      const second = deploy(`b${round}`, cluster.node((round + 1) % 3))
      await second.prints('it is running the command of migrate')
      const third = deploy(`c${round}`, cluster.node((round + 2) % 3))
      await third.prints('waiting for another deploy')
      // Every other fault comes during the migration, and the others at some time after it.
      if (round % 2 === 0) ledger.gate.resolve()
      await Bun.sleep((round * 377) % 2500)
      const killsClient = fault === 'client' || fault === 'both'
      const killsLeader = fault === 'leader' || fault === 'both'
      if (killsClient) await first.interrupt('SIGKILL')
      if (killsLeader) await leader.stop('SIGKILL')
      await Bun.sleep(2000)
      if (killsLeader) await leader.start()
      ledger.gate.resolve()
      const codes = []
      for (const one of [first, second, third]) {
        const output = await one.ended
        codes.push(
          output.startsWith('0 ') ? 0 : output.replace(/ .*?(?=^fnd: |^error|$(?!\n))/ms, ' '),
        )
        const mayFail = killsLeader || (killsClient && one === first)
        if (!mayFail) expect(output).toStartWith('0 ')
        if (output.startsWith('0 ')) expect(ledger.migrated, output).toContain(one.name)
      }
      console.log(`round ${round}, fault ${fault}: ${codes.join(', ')}`)
      expect(ledger.violations).toEqual([])
      if (killsLeader) continue
      expect(await third.work.get('/t/shop/web/')).toBe(`${third.name}\n`)
      expect(ledger.started).toContain(third.name)
    }
    expect(await deploy('last', cluster.node(0), released).ended).toStartWith('0 ')
    expect([ledger.migrated.at(-1), ledger.violations]).toEqual(['last', []])
  },
  (rounds + 2) * waitMs,
)
