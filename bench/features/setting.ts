/** What the parts of `features.ts` share: the form of a row, a directory, a server and a shell. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import type { Variables } from '../../test/launcher.ts'
import { BenchFnd, binary } from '../fnd.ts'

/** Does the work once, and returns its milliseconds. A rate is given as the time for 1,000. */
export type Timing = () => Promise<number>

export interface Row {
  readonly name: string
  /** The plain alternative. */
  readonly beside: string
  readonly own: Timing
  readonly plain: Timing
  /** For work that is slow, or that cannot be repeated. */
  readonly runsOnce?: boolean
}

/** A part goes on only when its last row has been measured. */
export type Part = (setting: Setting) => AsyncIterable<Row>

export function timed(work: () => Promise<unknown>): Timing {
  return async () => {
    const startMs = performance.now()
    await work()
    return performance.now() - startMs
  }
}

export function msPerThousand(perSecond: number): number {
  return 1e6 / perSecond
}

export function countText(count: number, things: string): string {
  return `${count.toLocaleString('en')} ${things}`
}

export class Setting implements AsyncDisposable {
  readonly dir = mkdtempSync(join(tmpdir(), 'fnd-bench-'))
  readonly stack = new AsyncDisposableStack()
  #environment: Readonly<Record<string, string | undefined>> = Bun.env

  constructor() {
    this.stack.defer(() => rmSync(this.dir, { recursive: true, force: true }))
  }

  /** Starts the server that `fnd` reaches in `shell`. */
  async startFnd(variables: Variables = {}): Promise<BenchFnd> {
    const fnd = this.stack.use(await BenchFnd.start(variables))
    this.#environment = { ...Bun.env, ...fnd.environment, FND_TOKEN: fnd.token }
    return fnd
  }

  write(name: string, content: string | Uint8Array): void {
    mkdirSync(dirname(join(this.dir, name)), { recursive: true })
    writeFileSync(join(this.dir, name), content)
  }

  /** Runs a script in the directory, and returns its output. Throws if any command fails. */
  async shell(script: string): Promise<string> {
    const line = `fnd() { "$0" "$@"; }; ${script}`
    const { exitCode, stdout, stderr } = await Bun.$`bash -euo pipefail -c ${line} ${binary}`
      .cwd(this.dir)
      .env(this.#environment)
      .nothrow()
      .quiet()
    if (exitCode !== 0) throw new Error(`${script} failed: ${stdout}${stderr}`)
    return stdout.toString().trim()
  }

  /** Times a script. `expected` is its output, which shows that the side has done all the work. */
  time(script: string, expected?: string | number): Timing {
    return timed(async () => {
      const output = await this.shell(script)
      if (expected === undefined || output === String(expected)) return
      throw new Error(`${script} printed ${output.slice(0, 200)} instead of ${expected}`)
    })
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stack.disposeAsync()
  }
}
