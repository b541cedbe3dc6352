/** A cluster that grows, of nodes that each have a quarter of a core and the same memory. */
import { CpuLimit } from '../../test/cpu-limit.ts'
import { freePort } from '../../test/launcher.ts'
import { binary } from '../fnd.ts'
import { BenchCluster, BenchMember } from '../members.ts'

const cores = 0.25
/** Four instances of 128 MiB, of which queued calls may use two. */
const memoryBytes = 600 * 2 ** 20

interface Stats {
  readonly Complete: number
  readonly Running: number
}

export class SmallNodes implements AsyncDisposable {
  readonly #resources = new AsyncDisposableStack()
  readonly #cluster = new BenchCluster()

  get members(): readonly BenchMember[] {
    return this.#cluster.members
  }

  get first(): BenchMember {
    return this.#cluster.first
  }

  async add(): Promise<BenchMember> {
    const { program } = this.#resources.use(new CpuLimit(cores, binary))
    const env = { FND_MAX_TOTAL_MEMORY_BYTES: String(memoryBytes) }
    const member = new BenchMember(await freePort(), await freePort(), env, program)
    member.spawn(this.members[0]?.peerPort)
    this.#cluster.members.push(member)
    // Polling as often as `waitUntilHealthy` does would take the small node's time.
    while (!(await fetch(`${member.url}/readyz`).catch(() => undefined))?.ok) {
      if (!member.isRunning) throw new Error('fnd exited during startup')
      await Bun.sleep(200)
    }
    return member
  }

  /** The calls that each node has run so far. */
  async completed(): Promise<number[]> {
    return (await this.#stats()).map(({ Complete }) => Complete)
  }

  /** What is left of one load would slow down the next. */
  async waitUntilIdle(): Promise<void> {
    const hasCalls = async () =>
      (await this.#stats()).some(({ Running }) => Running > 0) ||
      !/^fnd_async_waiting 0$/m.test(await this.first.metrics())
    do await Bun.sleep(500)
    while (await hasCalls())
  }

  #stats(): Promise<Stats[]> {
    const statsOf = async (one: BenchMember) =>
      (await one.api('GET', '/stats')).json() as Promise<Stats>
    return Promise.all(this.members.map(statsOf))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#cluster[Symbol.asyncDispose]()
    await this.#resources.disposeAsync()
  }
}
