/**
 * The manual's autoscaler script, word for word, against a load that rises and falls. The clock of
 * the scale hint runs ten times as fast in this build, so the script's minute takes six seconds.
 */
import { expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { CpuLimit } from '../../cpu-limit.ts'
import { temporaryDir } from '../../store/sample.ts'
import { ShellBlocks } from '../shell-blocks.ts'

const speed = 10
const minuteMs = 60_000 / speed
/** A node has memory for two calls at a time. */
const env = { FND_MAX_TOTAL_MEMORY_BYTES: String(300 * 2 ** 20), FND_VOTERS: '1' }
const source = 'export default () => Bun.sleep(1000).then(() => "done")'

/** Callers that each make one call after another, at the first node. */
class Callers {
  readonly failures: string[] = []
  readonly #url: string
  readonly #running: Promise<void>[] = []
  #count = 0

  constructor(url: string) {
    this.#url = url
  }

  async setCount(count: number): Promise<void> {
    this.#count = count
    while (this.#running.length < count) this.#running.push(this.#call(this.#running.length))
    await Promise.all(this.#running.splice(count))
  }

  async #call(at: number): Promise<void> {
    while (at < this.#count) {
      const text = await fetch(this.#url).then(response => response.text(), String)
      if (text === 'done') continue
      this.failures.push(text)
      await Bun.sleep(1000)
    }
  }
}

test('the cluster follows a load up and down, fails no call, and does not oscillate', async () => {
  using dir = temporaryDir()
  await using limits = new AsyncDisposableStack()
  const program = join(dir.path, 'fnd')
  const build = join(import.meta.dir, '../../../build.ts')
  await $`${process.execPath} ${build} --scale-speed ${speed} --outfile ${program}`.quiet()
  // With a quota, a node counts only its own use of the cores, and not that of other tests.
  const limited = () => limits.use(new CpuLimit(1, program)).program
  await using cluster = await LocalCluster.prepare(5, { ...env, FND_WAIT_TIMEOUT: '120s' })
  const first = cluster.node(0)
  await first.start(limited())
  const settings = { concurrency: 1 }
  const fn = await first.deploy('work', { source }, { memory: 128, idle_timeout: 5, settings })

  const [script, wanted] = [join(dir.path, 'autoscale'), join(dir.path, 'wanted')]
  const blocks = new ShellBlocks(['docs/topics/clusters.md'])
  writeFileSync(script, blocks.take('When to add a machine'), { mode: 0o755 })
  writeFileSync(join(dir.path, 'resize-group'), `#!/bin/sh\necho $1 > ${wanted}\n`, { mode: 0o755 })
  const client = {
    PATH: `${dir.path}:${process.env.PATH}`,
    FND_URL: first.url,
    FND_TOKEN: first.token,
  }
  const runningCount = () => cluster.nodes.filter(node => node.isRunning).length
  const sizes = [1]
  let startedCount = 1
  const runScript = async () => {
    await Bun.sleep(minuteMs)
    writeFileSync(wanted, '0')
    await $`${script}`.env({ ...client, HOME: dir.path }).quiet()
    while (runningCount() < Number(readFileSync(wanted, 'utf8')))
      await cluster.node(startedCount++).start(limited())
    const { nodes_now: size } = await first.api('GET', '/fnd/v1/scale')
    if (size !== sizes.at(-1)) sizes.push(size)
  }
  /** Runs the script until the cluster has this size, and then for some minutes more. */
  const expectSize = async (size: number, minutes: number) => {
    for (let left = 40; left > 0 && sizes.at(-1) !== size; left--) await runScript()
    for (let left = minutes; left > 0; left--) await runScript()
    expect(sizes.at(-1)).toBe(size)
  }

  const callers = new Callers(fn.url)
  try {
    await callers.setCount(5)
    // Longer than the ten quiet minutes after which a node would be removed.
    await expectSize(3, 13)
    await callers.setCount(1)
    await expectSize(1, 4)
  } finally {
    await callers.setCount(0)
  }
  expect({ sizes, failures: callers.failures }).toEqual({ sizes: [1, 2, 3, 2, 1], failures: [] })
  expect(runningCount()).toBe(1)
}, 900_000)
