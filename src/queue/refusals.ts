/** Words the refusals of the queue for callers, and remembers them for `fnd status`. */

import { FndError } from '../base/errors.ts'
import { shellWord } from '../base/shell-word.ts'
import type { Clock } from '../base/time/clock.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { NewCall, QueueLimit } from '../store/queue/commands.ts'
import { type Source, sourceOf } from '../store/queue/shares.ts'

const limitTexts: Readonly<Record<QueueLimit, string>> = {
  'function-full': 'too many calls of this function are waiting (fnd.io/max-waiting)',
  'queue-full': 'too many calls are waiting (FND_QUEUE_MAX_CALLS)',
  'bytes-full': 'waiting and failed calls take too many bytes (FND_QUEUE_MAX_BYTES)',
  'idempotency-full': 'too many idempotency keys are in use (FND_QUEUE_MAX_KEYS)',
  'share-calls-full': "the app's share of FND_QUEUE_MAX_CALLS has no room",
  'share-bytes-full': "the app's share of FND_QUEUE_MAX_BYTES has no room",
  'share-keys-full': "the app's share of FND_QUEUE_MAX_KEYS has no room",
}

const sourceTexts: Readonly<Record<Source, string>> = {
  trusted: 'schedules and callers with a token',
  route: 'plain requests without a token to its --async routes',
  visitor: 'calls that visitors choose to queue, or give a delay, an Fnd-Key or a callback',
}

const warnedMs = 5 * 60_000

export function isQueueLimit(result: string): result is QueueLimit {
  return Object.hasOwn(limitTexts, result)
}

function limitText(limit: QueueLimit, share: string | undefined): string {
  const isOfShare = share !== undefined && limit.startsWith('share-')
  return limitTexts[limit] + (isOfShare ? ` for ${sourceTexts[sourceOf(share)]}` : '')
}

export function queueRefusal(
  reason: QueueLimit | 'key-reused',
  prefix = '',
  share?: string,
): FndError {
  if (reason !== 'key-reused')
    return new FndError('queue-full', { detail: prefix + limitText(reason, share) })
  const detail = `${prefix}method, path, body or credentials differ`
  return new FndError('idempotency-key-reused', { field: 'Idempotency-Key', detail })
}

export interface RefusalsDeps {
  readonly clock: Pick<Clock, 'monotonicMs'>
  /** As `app/name`. */
  readonly nameOf: (fnId: string) => string | undefined
}

interface Refusal {
  readonly fnId: string
  readonly share: string | undefined
  readonly limit: QueueLimit
  readonly atMs: number
}

/** The calls that this node has lately had to refuse. */
export class Refusals {
  readonly #deps: RefusalsDeps
  /** By function and share, so that a flood of visitors hides no refusal of a schedule. */
  readonly #last = new Map<string, Refusal>()

  constructor(deps: RefusalsDeps) {
    this.#deps = deps
  }

  record({ fnId, share }: Pick<NewCall, 'fnId' | 'share'>, limit: QueueLimit): void {
    const atMs = this.#deps.clock.monotonicMs()
    this.#last.set(`${fnId} ${share}`, { fnId, share, limit, atMs })
  }

  warnings(): Warning[] {
    const { clock, nameOf } = this.#deps
    for (const [key, { atMs }] of this.#last)
      if (clock.monotonicMs() - atMs >= warnedMs) this.#last.delete(key)
    return [...Map.groupBy(this.#last.values(), ({ fnId }) => fnId)].map(([fnId, refusals]) => {
      const name = nameOf(fnId) ?? fnId
      const reasons = new Set(refusals.map(({ limit, share }) => limitText(limit, share)))
      const isOwnLimit = refusals.every(({ limit }) => /^(share|function)-/.test(limit))
      // The calls of other functions may be those that fill a share or the queue.
      const isOwnBacklog = refusals.every(({ limit }) => limit === 'function-full')
      const selection = isOwnBacklog ? shellWord(name) : '--state unfinished,failed'
      return {
        subject: name,
        code: 'queue-full',
        message: `the queue has refused calls of ${name}: ${[...reasons].join('; ')}`,
        hint: `see fnd calls ${selection}; cancel or drop calls, or raise that limit`,
        ...(isOwnLimit && { expected: true }),
      }
    })
  }
}
