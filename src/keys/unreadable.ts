/** Warns while `secrets.key` cannot decrypt stored values. */

import { FndError, StartError } from '../base/errors.ts'
import { countOf } from '../base/format.ts'
import type { TimerClock } from '../base/time/clock.ts'
import type { DamageReports } from '../health/damage.ts'
import type { Problems } from '../health/problems.ts'
import { type SecretBox, secretsKeyFile } from '../store/secrets.ts'
import type { Reads } from '../store/state/state.ts'
import { surveySealed } from './reseal.ts'

export interface UnreadableDeps {
  readonly clock: TimerClock
  readonly state: Reads
  readonly secrets: SecretBox
  readonly problems: Problems
  readonly damage: DamageReports
}

const id = 'encrypted values'
const remedy =
  'restore the file from another node or a backup, and restart fnd; if the key is lost, set ' +
  'these values again or delete them'

/** Checks at the start, and again for each status until all values can be read. */
export function watchUnreadable(deps: UnreadableDeps): Disposable {
  const { problems, damage } = deps
  const closing = new AbortController()
  let isReadable = false
  const findReason = async (): Promise<string | undefined> => {
    try {
      const { unreadable, example } = await surveySealed(deps, closing.signal)
      if (unreadable === 0) return undefined
      return `it cannot decrypt ${countOf(unreadable, 'value')}, such as ${example}`
    } catch (cause) {
      if (cause instanceof StartError) return 'it holds no key; delete it if it cannot be restored'
      if (cause instanceof FndError && closing.signal.aborted) return undefined
      throw cause
    }
  }
  const source = problems.addSlow(async () => {
    if (isReadable) return []
    const reason = await findReason()
    isReadable = reason === undefined
    if (reason === undefined) damage.forget('key', id)
    else damage.found({ kind: 'key', id, name: secretsKeyFile, reason, remedy })
    return []
  })
  void source.refresh(0)
  return { [Symbol.dispose]: () => closing.abort() }
}
