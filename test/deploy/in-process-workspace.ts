import { afterAll, expect } from 'bun:test'
import { join } from 'node:path'
import { openServer } from '../api/access/server.ts'
import { type InProcessOptions, runInProcess } from '../cli/in-process.ts'
import { BaseWorkspace, type Files } from './base-workspace.ts'

/** A user's directory, whose commands run in the test's process, one at a time. */
export class InProcessWorkspace extends BaseWorkspace<InProcessOptions> {
  readonly #server: { readonly url: string; readonly token: string }

  /** `root` is the admin token. */
  constructor({ url, root }: { readonly url: string; readonly root: string }, files: Files = {}) {
    super(files)
    this.#server = { url, token: root }
  }

  run(line: string, options: InProcessOptions = {}) {
    return this.#runWords(line.split(' '), options)
  }

  /** Like `ok`, for arguments that have spaces. Returns standard error. */
  async okWith(words: readonly string[]): Promise<string> {
    const { code, stderr } = await this.#runWords(words, {})
    expect(code, stderr).toBe(0)
    return stderr
  }

  async #runWords(words: readonly string[], options: InProcessOptions) {
    const env = { ...options.env, HOME: join(this.dir, '.home') }
    const all = { server: this.#server, cwd: this.dir, ...options, env }
    const { exitCode: code, ...output } = await runInProcess([...words], all)
    return { ...output, code }
  }
}

/** Opens a whole node and a directory with these files, until the file's last test has run. */
export async function openWorkspace(files: Files = {}, env: Record<string, string> = {}) {
  const fnd = await openServer(env)
  const work = new InProcessWorkspace(fnd, files)
  afterAll(async () => {
    await fnd.close()
    work[Symbol.dispose]()
  })
  return { fnd, work }
}
