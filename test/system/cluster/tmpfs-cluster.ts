/** Nodes on loopback, each with its data directory on a small file system of its own. */

import { execFileSync } from 'node:child_process'
import { mkdirSync, statfsSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { Warning } from '../../../src/model/warnings/health.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { freePort } from '../../launcher.ts'
import { cli } from '../../tls/clients.ts'
import { until } from '../../until.ts'

export class TmpfsNode extends Fnd {
  /** Not `dataDir` itself, or processes in other tests' mount namespaces would match this node. */
  readonly #disk = join(this.dir, 'disk')

  constructor(env: Record<string, string>) {
    super(env)
    mkdirSync(this.#disk)
    symlinkSync(this.#disk, this.dataDir)
    const options = 'size=2g,nr_inodes=4000,mode=711'
    execFileSync('mount', ['-t', 'tmpfs', '-o', options, 'none', this.#disk])
  }

  /** Resizes the file system, which takes no memory, unlike filling it. */
  leaveFree(mb: number): void {
    const { blocks, bfree, bsize } = statfsSync(this.dataDir)
    const size = (blocks - bfree) * bsize + mb * 2 ** 20
    this.remount(`size=${size}`)
  }

  remount(option: string): void {
    execFileSync('mount', ['-o', `remount,${option}`, this.#disk])
  }

  cli(...words: string[]) {
    return cli({ FND_DATA: this.dataDir, FND_URL: this.url }, ...words)
  }

  async status(...flags: string[]) {
    const { code, out } = await this.cli('status', '--json', ...flags)
    const cluster: { leader_name: string; term: number; warnings: Warning[] } =
      JSON.parse(out).cluster
    return { code, ...cluster }
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.stop('SIGKILL')
    execFileSync('umount', ['--lazy', this.#disk])
    await super[Symbol.asyncDispose]()
  }
}

/** Starts three healthy voters, n1 to n3. `envs` holds extra settings for each. */
export async function startCluster(envs: readonly Record<string, string>[] = [], program = binary) {
  await using stack = new AsyncDisposableStack()
  const addresses = await Promise.all([1, 2, 3].map(async () => `127.0.0.1:${await freePort()}`))
  const start = async (at: number) => {
    const own = { FND_NAME: `n${at + 1}`, FND_PEER_LISTEN: addresses[at] ?? '' }
    const joining = at === 0 ? {} : { FND_JOIN: addresses[0] ?? '' }
    const node = stack.use(new TmpfsNode({ ...own, ...joining, ...envs[at] }))
    await node.start(program)
    return node
  }
  const nodes = [await start(0), await start(1), await start(2)] as const
  for (const node of nodes)
    await until(async () => (await node.status()).code === 0, 'the cluster is healthy')
  return Object.assign(stack.move(), { nodes })
}
