/** The nodes n1, n2 and n3 of the manual's examples, and a shell in which to type its commands. */
import { expect } from 'bun:test'
import { mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { WireVolume } from '../../../src/wire/volumes.ts'
import { bareEnv } from '../../cli/run-cli.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { freePort, withClosedHost } from '../../launcher.ts'
import { until } from '../../until.ts'
import { Section } from './section.ts'

interface RunOptions {
  /** Runs the script on a terminal, and types this at its prompt. */
  readonly answer?: string
  readonly exitCode?: number
}

export async function createNode(name: string, env: Record<string, string> = {}): Promise<Fnd> {
  return new Fnd({
    ...withClosedHost,
    FND_NAME: name,
    FND_PEER_LISTEN: `127.0.0.1:${await freePort()}`,
    FND_SPARE_WORKERS: '0',
    FND_ELECTION_TIMEOUT: '4s',
    // A node that joins becomes a voter after half of this.
    FND_VOTER_DEAD_AFTER: '8s',
    FND_HOT_START_TIMEOUT_MSECS: '60000',
    ...env,
  })
}

/** Starts a server with a command line of the manual. */
export function startWith(node: Fnd, command: string): Promise<void> {
  const [program, ...flags] = command.split(' ')
  expect(program).toBe('fnd')
  return node.start(binary, flags)
}

export class Operator implements AsyncDisposable {
  readonly nodes: readonly [Fnd, Fnd, Fnd]
  readonly work: Workspace
  /** The node that gets commands and requests. */
  server: Fnd

  private constructor(nodes: readonly [Fnd, Fnd, Fnd]) {
    this.nodes = nodes
    this.server = nodes[0]
    this.work = new Workspace(this.server)
    mkdirSync(join(this.work.dir, 'bin'))
    symlinkSync(binary, join(this.work.dir, 'bin/fnd'))
  }

  static async prepare(env: Record<string, string> = {}): Promise<Operator> {
    const create = (name: string) => createNode(name, env)
    return new Operator([await create('n1'), await create('n2'), await create('n3')])
  }

  async startCluster(): Promise<void> {
    const [first, ...others] = this.nodes
    await first.start()
    for (const node of others) await this.join(node)
    await this.waitForVoters()
  }

  /** Returns both output streams. */
  async run(script: string, { answer, exitCode = 0 }: RunOptions = {}): Promise<string> {
    const { dir } = this.work
    const env = { PATH: `${dir}/bin:${process.env.PATH}`, HOME: dir, NO_COLOR: '1', SCRIPT: script }
    // Without a URL, a command would go to whatever listens on the default port.
    const server = this.server.isRunning ? this.server : { url: this.nodes[0].url, token: '' }
    const shell = 'bash -euo pipefail -c "$SCRIPT" 2>&1'
    const isTerminal = answer !== undefined
    const command = isTerminal ? ['script', '-qec', shell, '/dev/null'] : ['sh', '-c', shell]
    const child = Bun.spawn(command, {
      cwd: dir,
      env: bareEnv({ server, env }),
      stdin: isTerminal ? new Blob([`${answer}\n`]) : 'ignore',
    })
    const output = await child.stdout.text()
    expect(await child.exited, `${script}\n${output}`).toBe(exitCode)
    return output
  }

  async join(node: Fnd): Promise<void> {
    const steps = new Section('topics/clusters.md', 'Joining again')
    const created = await this.run(steps.command('join-tokens'))
    const command = steps.command('--join ', {
      '<dir>': node.dataDir,
      '<member>': this.server.environment.FND_PEER_LISTEN ?? '',
      '<token>': /^fnd-\S+/m.exec(created)?.[0] ?? '',
    })
    await startWith(node, command)
  }

  /** Moves the directory of a stopped node aside, and joins with an empty one. */
  async joinAgain(node: Fnd): Promise<void> {
    const steps = new Section('topics/clusters.md', 'Joining again')
    await this.run(`rm -rf ${node.dataDir}.old`)
    await this.run(steps.command('mv ', { '<dir>': node.dataDir }))
    await this.join(node)
  }

  async waitForVoters(): Promise<void> {
    for (const node of this.nodes) {
      for (const metric of ['fnd_raft_is_voter', 'fnd_raft_has_leader']) {
        await until(async () => (await node.metric(metric)) === 1, `${metric} is 1`)
      }
    }
    const hasNoOthers = async () => {
      const { items } = await this.server.api('GET', '/fnd/v1/nodes')
      return items.length === this.nodes.length
    }
    await until(hasNoOthers, 'a replaced node is no longer listed')
  }

  async volumes(): Promise<WireVolume[]> {
    return (await this.server.api('GET', '/fnd/v1/volumes')).items
  }

  /** Takes a snapshot, and returns its number. */
  async snapshot(): Promise<string> {
    return String((await this.server.api('POST', '/fnd/v1/volumes/shop/web/snapshots')).number)
  }

  /** Waits until the status contains something, and returns the match. */
  statusShows(pattern: RegExp): Promise<string> {
    const probe = async () =>
      pattern.exec(JSON.stringify(await this.server.api('GET', '/fnd/v1/status')))?.[0]
    return until(probe, `the status shows ${pattern}`, 120_000)
  }

  /** Runs the command that `fnd status` prints for a former home, and returns its output. */
  async rescueFilesLeftOn(node: Fnd): Promise<string> {
    const pattern = new RegExp(`fnd volumes rescue \\S+ ${node.dataDir}/[^"]+`)
    const command = (await this.statusShows(pattern)).replace('<app/fn>', 'shop/web')
    return this.run(`${command} --yes`)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.work[Symbol.dispose]()
    await Promise.all(this.nodes.map(node => node[Symbol.asyncDispose]()))
  }
}
