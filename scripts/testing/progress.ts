/** Remembers which jobs of `.ci/run --all` have passed, so that `--resume` can leave them out. */
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'

export interface PassedJob {
  readonly passed: number
  readonly commit: string
}

/** Any change can break these, and they are quick, so their results count for one commit only. */
const repeatedJobs = ['npm test', 'npm run types', 'npm run lint']

export class Progress {
  readonly #path: string
  #jobs: Record<string, PassedJob>

  constructor(path: string) {
    this.#path = path
    this.#jobs = existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {}
  }

  /** Returns the job's result if it still counts at this commit. */
  get(name: string, commit: string): PassedJob | undefined {
    const job = this.#jobs[name]
    return repeatedJobs.includes(name) && job?.commit !== commit ? undefined : job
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
