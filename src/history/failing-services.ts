/**
 * Notices the services that respond to most requests with 5xx on this node. A service is watched
 * only from an error on, and nothing runs between requests.
 */
import { shellWord } from '../base/shell-word.ts'
import type { Clock } from '../base/time/clock.ts'
import type { Warning } from '../model/warnings/health.ts'

interface Recent {
  /** `app/name` */
  readonly path: string
  /** The oldest comes first. */
  readonly responses: { readonly atMs: number; readonly isError: boolean }[]
}

interface Service {
  readonly fnId: string
  readonly appName: string
  readonly fnName: string
}

/** Fewer responses say too little, since one visitor may reload a broken page. */
const responsesMin = 20
const responsesMax = 40
const ageMsMax = 900_000

export class FailingServices {
  readonly #clock: Pick<Clock, 'nowMs'>
  readonly #byFnId = new Map<string, Recent>()

  constructor(clock: Pick<Clock, 'nowMs'>) {
    this.#clock = clock
  }

  count({ fnId, appName, fnName }: Service, isError: boolean): void {
    let recent = this.#byFnId.get(fnId)
    if (recent === undefined) {
      if (!isError) return
      recent = { path: `${appName}/${fnName}`, responses: [] }
      this.#byFnId.set(fnId, recent)
    }
    const { responses } = recent
    if (responses.push({ atMs: this.#clock.nowMs(), isError }) > responsesMax) responses.shift()
    if (!responses.some(one => one.isError)) this.forget(fnId)
  }

  /** Earlier responses say nothing about a service that was changed, stopped or deleted. */
  forget(fnId: string): void {
    this.#byFnId.delete(fnId)
  }

  /** Expected, because one app's errors must not stop a script that upgrades the nodes. */
  warnings(): Warning[] {
    const sinceMs = this.#clock.nowMs() - ageMsMax
    return [...this.#byFnId.values()].flatMap(({ path, responses }) => {
      const counted = responses.filter(({ atMs }) => atMs > sinceMs)
      const errors = counted.filter(({ isError }) => isError).length
      if (counted.length < responsesMin || 2 * errors <= counted.length) return []
      const message = `${path} has responded to most of its recent requests with 5xx`
      const hint = `read its output with: fnd logs ${shellWord(path)}`
      return { code: 'service-errors', subject: path, message, hint, expected: true }
    })
  }
}
