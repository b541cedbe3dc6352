/** One run of a stack, under Docker Compose or under fnd. */
import { $ } from 'bun'
import { bareEnv } from '../../../cli/run-cli.ts'
import { Workspace } from '../../../deploy/workspace.ts'
import { binary, type Fnd } from '../../../e2e/fnd.ts'
import { until } from '../../../until.ts'
import type { Daemon } from '../../docker/daemon.ts'

export interface Lab {
  readonly daemon: Daemon
  readonly fnd: Fnd
  readonly composeProgram: string
}

/** The keys of a Compose service. `script` is its command, for a shell. */
interface Service {
  readonly script?: string
  readonly environment?: readonly string[]
  readonly [key: string]: unknown
}

/** `row` is the subject of the row in the manual's table that explains the difference. */
export interface Difference {
  readonly row: string
  readonly compose: string
  readonly fnd: string
}

/** A text is expected under both tools. */
export type Expected = string | Difference

export type Stacks = Readonly<Record<string, (run: Run) => Promise<void>>>

export const serve = 'exec httpd -f -p 8000 -h /www'
export const idle = 'exec sleep 9999'

const settleMs = 45_000

export class Run implements AsyncDisposable {
  readonly tool: 'compose' | 'fnd'
  /** The variables of the user's shell. */
  env: Record<string, string> = {}
  readonly citedRows = new Set<string>()
  /** A run goes on after a mismatch, so that it reports all of them. */
  readonly mismatches: string[] = []
  readonly #lab: Lab
  readonly #name: string
  readonly #work: Workspace

  constructor(lab: Lab, tool: Run['tool'], name: string) {
    this.tool = tool
    this.#lab = lab
    this.#name = name
    this.#work = new Workspace(lab.fnd)
  }

  write(files: Readonly<Record<string, string>>): void {
    this.#work.write(files)
  }

  /** Runs a line in the project's directory. */
  async local(line: string): Promise<void> {
    await $`sh -ec ${line}`.cwd(this.#work.dir)
  }

  /** Writes compose.yaml, with a volume named `data`. */
  define(services: Readonly<Record<string, Service>>, top: object = {}): void {
    const entries = Object.entries(services).map(
      ([name, { script, environment = [], ...keys }]) => [
        name,
        {
          image: 'box:1',
          pull_policy: 'never',
          stop_grace_period: '3s',
          command: script && ['sh', '-c', script.replaceAll('$', () => '$$')],
          environment: [this.#markOf(name), ...environment],
          ...keys,
        },
      ],
    )
    const file = { name: this.#name, services: Object.fromEntries(entries), volumes: { data: {} } }
    this.write({ 'compose.yaml': JSON.stringify({ ...file, ...top }) })
  }

  /** Deploys the stack, and expects `ok` or `fails`. */
  async up(expected: Expected = 'ok', ...overrides: string[]): Promise<void> {
    const files = ['compose.yaml', ...overrides]
    const flags = overrides.length === 0 ? [] : files.flatMap(file => ['-f', file])
    const { exitCode, stderr } = await this.#command({
      compose: [...flags, 'up', '--detach'],
      fnd: ['deploy', ...files],
    })
    this.#compare(
      `the deploy, which printed:\n${stderr}`,
      exitCode === 0 ? 'ok' : 'fails',
      expected,
    )
  }

  /** Runs a line once in the service's running container. */
  async exec(service: string, line: string, expected: Expected = ''): Promise<void> {
    await until(async () => (await this.#find(service)) !== undefined, `${service} runs`, settleMs)
    this.#compare(`${service}: ${line}`, await this.#outputOf(service, line), expected)
  }

  /** Repeats a line until it prints what is expected. A service without a container is `down`. */
  sees(service: string, line: string, expected: Expected): Promise<void> {
    return this.#poll(`${service}: ${line}`, () => this.#outputOf(service, line), expected)
  }

  /** Asks for the page at a published port, or at fnd's host name for the service. */
  visit(service: string, port: number, expected: Expected): Promise<void> {
    const url = this.tool === 'fnd' ? this.#lab.fnd.url : `http://127.0.0.1:${port}`
    const headers = { host: `${service}.${this.#name}.localhost` }
    const get = async (): Promise<string> => {
      const response = await fetch(url, { headers }).catch(() => undefined)
      return response?.ok ? wordsOf(await response.text()) : 'no page'
    }
    return this.#poll(`the page of ${service} at ${port}`, get, expected)
  }

  /** Runs a line in a new container of the service. */
  async oneOff(service: string, line: string, expected: Expected): Promise<void> {
    const { stdout } = await this.#command({
      compose: ['run', '--rm', '-T', '--no-deps', service, 'sh', '-c', line],
      fnd: ['exec', `${this.#name}/${service}`, '--', 'sh', '-c', line],
    })
    this.#compare(`a new ${service}: ${line}`, wordsOf(String(stdout)), expected)
  }

  async restart(): Promise<void> {
    const { exitCode, stderr } = await this.#command({
      compose: ['restart'],
      fnd: ['restart', this.#name],
    })
    this.#compare(`the restart, which printed:\n${stderr}`, String(exitCode), '0')
  }

  /** Compose has no rollback, so its user undoes the edits with `undo`. */
  async rollBack(service: string, undo: string): Promise<void> {
    if (this.tool === 'compose') await this.local(undo)
    else await this.#work.ok(`rollback ${this.#name}/${service} --yes`)
  }

  async crash(service: string): Promise<void> {
    const container = await this.#find(service)
    if (!container?.pid) throw new Error(`${service} does not run`)
    process.kill(container.pid, 'SIGKILL')
    await until(async () => (await this.#find(service))?.pid !== container.pid)
  }

  /** Compose has no server, so its stack shows what must stay the same. */
  async restartServer(signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    if (this.tool === 'compose') return
    await this.#lab.fnd.stop(signal)
    await this.#lab.fnd.start()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#command({
      compose: ['down', '--volumes', '--timeout', '0'],
      fnd: ['apps', 'rm', this.#name, '--recursive', '--yes'],
    })
    this.#work[Symbol.dispose]()
  }

  #command(words: Readonly<Record<Run['tool'], string[]>>): Promise<$.ShellOutput> {
    const { fnd, daemon, composeProgram } = this.#lab
    const program = this.tool === 'fnd' ? binary : composeProgram
    const env = bareEnv({ server: fnd, env: { DOCKER_HOST: daemon.host, ...this.env } })
    return $`${program} ${words[this.tool]} < /dev/null`
      .cwd(this.#work.dir)
      .env(env)
      .quiet()
      .nothrow()
  }

  /** The tools label containers differently, so a variable identifies them. */
  #markOf(service: string): string {
    return `SERVICE=${this.tool}.${this.#name}.${service}`
  }

  async #find(service: string): Promise<{ id: string; pid: number } | undefined> {
    const { docker } = this.#lab.daemon
    for (const { Id: id } of await docker.listContainers({ filters: { status: ['running'] } })) {
      const info = await docker
        .getContainer(id)
        .inspect()
        .catch(() => undefined)
      if (info?.Config.Env?.includes(this.#markOf(service))) return { id, pid: info.State.Pid }
    }
    return undefined
  }

  async #outputOf(service: string, line: string): Promise<string> {
    const container = await this.#find(service)
    if (container === undefined) return 'down'
    const words = ['-H', this.#lab.daemon.host, 'exec', container.id, 'sh', '-c', line]
    const { stdout, stderr } = await $`docker ${words}`.quiet().nothrow()
    // A snapshot pauses the container for a moment, and the line has then not run.
    if (/is paused|paused container/.test(`${stdout}${stderr}`))
      return this.#outputOf(service, line)
    return wordsOf(`${stdout} ${stderr}`)
  }

  async #poll(what: string, observe: () => Promise<string>, expected: Expected): Promise<void> {
    const untilMs = performance.now() + settleMs
    let seen = await observe()
    while (seen !== this.#textOf(expected) && performance.now() < untilMs) {
      await Bun.sleep(500)
      seen = await observe()
    }
    this.#compare(what, seen, expected)
  }

  #textOf(expected: Expected): string {
    return typeof expected === 'string' ? expected : expected[this.tool]
  }

  #compare(what: string, seen: string, expected: Expected): void {
    if (typeof expected !== 'string') this.citedRows.add(expected.row)
    const wanted = this.#textOf(expected)
    if (seen !== wanted)
      this.mismatches.push(`${this.tool} gave "${seen}" instead of "${wanted}" for ${what}`)
  }
}

function wordsOf(text: string): string {
  return text.trim().replace(/\s+/g, ' ')
}
