/**
 * The problems of this node, for `fnd status` on every node and the metric `fnd_warnings`.
 *
 * Warnings are not raised and cleared. Each part registers a source that returns its current ones,
 * and `list` asks all sources, so a warning ends as soon as its source stops returning it. An
 * expensive source runs only in `refresh`, and `list` uses its last result.
 */
import type { Warning } from '../model/warnings/health.ts'

/** Returns the current problems. It must be fast. Messages leave out the node's name. */
export type ProblemSource = () => readonly Warning[]

/** An expensive source, which runs on demand and caches its result. */
class SlowSource {
  readonly #find: () => Promise<readonly Warning[]>
  #running: Promise<readonly Warning[]> | undefined
  #finishedMs = Number.NEGATIVE_INFINITY
  found: readonly Warning[] = []

  constructor(find: () => Promise<readonly Warning[]>) {
    this.#find = find
  }

  get isRunning(): boolean {
    return this.#running !== undefined
  }

  /** Joins the run in progress, or starts one if the last result is older than `ageMsMax`. */
  refresh(ageMsMax: number): Promise<readonly Warning[]> {
    if (performance.now() - this.#finishedMs >= ageMsMax) this.#running ??= this.#run()
    return this.#running ?? Promise.resolve(this.found)
  }

  async #run(): Promise<readonly Warning[]> {
    this.found = await this.#find().catch(checkFailed)
    this.#finishedMs = performance.now()
    this.#running = undefined
    return this.found
  }
}

export class Problems {
  readonly #sources: ProblemSource[] = []
  readonly #slowSources: SlowSource[] = []

  add(source: ProblemSource): void {
    this.#sources.push(source)
  }

  /** For problems of the whole cluster that only this node knows of. Its name is not added. */
  addForCluster(source: ProblemSource): void {
    this.add(() => source().map(problem => ({ ...problem, nodes: [] })))
  }

  /** `find` must finish within a few seconds. */
  addSlow(find: () => Promise<readonly Warning[]>): SlowSource {
    const source = new SlowSource(find)
    this.#slowSources.push(source)
    this.add(() => source.found)
    return source
  }

  /** Runs the slow sources whose results are older than `ageMsMax`. Never rejects. */
  async refresh(ageMsMax: number): Promise<void> {
    await Promise.all(this.#slowSources.map(source => source.refresh(ageMsMax)))
  }

  get isRefreshing(): boolean {
    return this.#slowSources.some(source => source.isRunning)
  }

  list(): Warning[] {
    return this.#sources.flatMap(source => {
      try {
        return source()
      } catch (cause) {
        return checkFailed(cause)
      }
    })
  }
}

/** A source that fails, for example on a broken disk, must not hide the others. */
function checkFailed(cause: unknown): Warning[] {
  const message = `a health check failed: ${(cause as Error).message}`
  return [{ code: 'check-failed', message, hint: 'check the disk and the log of that node' }]
}
