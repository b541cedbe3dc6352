import { join } from 'node:path'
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

  async run(line: string, options: InProcessOptions = {}) {
    const env = { ...options.env, HOME: join(this.dir, '.home') }
    const all = { server: this.#server, cwd: this.dir, ...options, env }
    const { exitCode: code, ...output } = await runInProcess(line.split(' '), all)
    return { ...output, code }
  }
}
