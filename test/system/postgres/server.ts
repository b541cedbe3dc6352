/** A real PostgreSQL server on a data directory, as a process or in a container. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { freezeProcesses, processFinder } from '../../../src/exec/process/freeze.ts'
import { killAll, sessionPids } from '../../../src/exec/process/proc.ts'
import { until } from '../../until.ts'
import { condaBinDir } from '../conda.ts'
import type { Daemon } from '../docker/daemon.ts'

export const versions = ['15', '18'] as const
export type Version = (typeof versions)[number]

export async function binDirOf(version: Version): Promise<string> {
  return version === '15' ? '/usr/lib/postgresql/15/bin' : condaBinDir(`postgresql=${version}`)
}

export const nobody = 65534
export const asNobody = ['setpriv', `--reuid=${nobody}`, `--regid=${nobody}`, '--clear-groups']

export interface Running {
  freeze(): Promise<AsyncDisposable>
  kill(): Promise<void>
}

/** Runs a command as `nobody`, who can use the directory. */
export type Launch = (command: readonly string[], dir: string) => Promise<Running>

export const asProcess: Launch = async (command, cwd) => {
  const child = Bun.spawn([...asNobody, ...command], { cwd })
  return {
    freeze: async () => freezeProcesses(await processFinder([child.pid])),
    async kill() {
      const pids = sessionPids(child.pid)
      killAll(pids)
      await child.exited
      await until(() => pids.every(pid => sessionPids(pid).length === 0), 'the server has exited')
    },
  }
}

/** Imports an image that has nothing but the links into /usr, which its containers mount. */
export async function importEmptyImage({ host }: Daemon): Promise<void> {
  await $`tar -c -C / bin lib lib64 --ignore-failed-read | docker -H ${host} import - empty`.quiet()
}

export function inContainer({ docker }: Daemon): Launch {
  return async (command, dir) => {
    const programs = new Set(['/usr', '/etc', join(command.find(isProgram) ?? '', '../..')])
    const Binds = [`${dir}:${dir}`, ...Array.from(programs, path => `${path}:${path}:ro`)]
    const container = await docker.createContainer({
      Image: 'empty',
      Cmd: [...command],
      User: `${nobody}:${nobody}`,
      HostConfig: { Binds, NetworkMode: 'none' },
    })
    await container.start()
    return {
      async freeze() {
        await container.pause()
        return { [Symbol.asyncDispose]: () => container.unpause() }
      },
      kill: () => container.remove({ force: true }),
    }
  }
}

function isProgram(word: string): boolean {
  return word.endsWith('/postgres')
}

export class Server implements AsyncDisposable {
  readonly bin: string
  readonly dataDir: string
  /** Has the data directory, the socket and the log. */
  readonly #dir: string
  readonly #launch: Launch
  readonly #port = String(nextPort++)
  #running: Running | undefined

  constructor(bin: string, dir: string, dataDir: string, launch = asProcess) {
    this.bin = bin
    this.#dir = dir
    this.dataDir = dataDir
    this.#launch = launch
  }

  get #client(): string[] {
    return ['-h', this.#dir, '-p', this.#port, '-U', 'postgres']
  }

  /** Kills the server first, if it runs. */
  async start(...settings: string[]): Promise<void> {
    await this[Symbol.asyncDispose]()
    for (const path of [
      `${this.dataDir}/postmaster.pid`,
      `${this.#dir}/.s.PGSQL.${this.#port}.lock`,
    ])
      rmSync(path, { force: true })
    const log = join(this.#dir, `${this.#port}.log`)
    const server = [`${this.bin}/postgres`, '-D', this.dataDir, '-k', this.#dir, '-p', this.#port]
    const flags = ['listen_addresses=', ...settings].flatMap(one => ['-c', one])
    const command = ['/bin/sh', '-c', 'exec "$@" >>"$0" 2>&1', log, ...server, ...flags]
    this.#running = await this.#launch(command, this.#dir)
    const isReady = async () =>
      (await $`${this.bin}/pg_isready -q ${this.#client}`.nothrow()).exitCode === 0
    await until(isReady, 'PostgreSQL is ready', 60_000).catch(async cause => {
      throw new Error(await Bun.file(log).text(), { cause })
    })
  }

  /** Runs each statement in its own transaction, and returns their output. */
  async sql(...statements: string[]): Promise<string> {
    const flags = ['-qAtX', '-v', 'ON_ERROR_STOP=1', ...statements.flatMap(one => ['-c', one])]
    return this.run('psql', ...flags)
  }

  async run(program: string, ...flags: string[]): Promise<string> {
    const result = await $`${this.bin}/${program} ${this.#client} ${flags} postgres`
      .quiet()
      .nothrow()
    if (result.exitCode !== 0) throw new Error(`${program}: ${result.stdout}${result.stderr}`)
    return result.text().trim()
  }

  /** Rejects if a table or an index is damaged. */
  async check(): Promise<void> {
    await this.run('pg_amcheck', '--install-missing', '--heapallindexed', '--schema=public')
  }

  async freeze(): Promise<AsyncDisposable | undefined> {
    return this.#running?.freeze()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#running?.kill()
    this.#running = undefined
  }
}

let nextPort = 5432
