/** Remembers which jobs of `.ci/run --all` have passed, so that `--resume` can leave them out. */
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'

export interface PassedJob {
  readonly passed: number
  readonly commit: string
}

export class Progress {
  readonly #path: string
  #jobs: Record<string, PassedJob>

  constructor(path: string) {
    this.#path = path
    this.#jobs = existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {}
  }

  get(name: string): PassedJob | undefined {
    return this.#jobs[name]
  }

  add(name: string, job: PassedJob): void {
    this.#jobs[name] = job
    mkdirSync(dirname(this.#path), { recursive: true })
    writeFileSync(`${this.#path}.new`, JSON.stringify(this.#jobs, null, 2))
    renameSync(`${this.#path}.new`, this.#path)
  }

  clear(): void {
    this.#jobs = {}
    rmSync(this.#path, { force: true })
  }
}
