import { expect } from 'bun:test'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { writeFiles } from '../files.ts'

export type Files = Readonly<Record<string, string | Uint8Array>>

interface Result {
  readonly stdout: string
  readonly stderr: string
  readonly code: number
}

/** A user's temporary directory. A subclass decides how commands run in it. */
export abstract class BaseWorkspace<Options> implements Disposable {
  readonly dir = mkdtempSync(join(tmpdir(), 'fnd-workspace-'))

  constructor(files: Files) {
    this.write(files)
  }

  abstract run(line: string, options?: Options): Promise<Result>

  write(files: Files): void {
    writeFiles(this.dir, files)
  }

  async ok(line: string, options?: Options): Promise<string> {
    const { stdout, stderr, code } = await this.run(line, options)
    expect(code, `${line}: ${stdout}${stderr}`).toBe(0)
    return stdout
  }

  async json(line: string, options?: Options) {
    return JSON.parse(await this.ok(`${line} --json`, options))
  }

  /** Returns the exit code and the message. */
  async fails(line: string, options?: Options): Promise<string> {
    const { stderr, code } = await this.run(line, options)
    expect(code, line).not.toBe(0)
    return `${code} ${stderr}`
  }

  [Symbol.dispose](): void {
    rmSync(this.dir, { recursive: true, force: true })
  }
}
