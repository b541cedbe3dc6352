/**
 * Blocked clients get what was pushed before any other command sees it. A pass may end before all
 * of them are served, and its entry then marks the app, so that its reads go to the leader.
 */
import { isDamageError } from '../../store/damage/damage.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import type { Rows } from '../types.ts'
import type { Interests } from './interests.ts'
import type { Space } from './rows/spaces.ts'

/** This row of a space is the mark. It does not count towards the app's size. */
export const unservedRow = 'b'

export class UnservedWaiters {
  readonly #rows: Rows
  /** The app of each mark. */
  readonly #marks = new Map<Bytes, string>()

  constructor(rows: Rows) {
    this.#rows = rows
  }

  /** Takes over a mark that an earlier epoch may have left. */
  adopt(appId: string, { prefix }: Space): void {
    const key = prefix + unservedRow
    try {
      if (this.#rows.get(key) !== undefined) this.#marks.set(key, appId)
    } catch (cause) {
      // The read has reported the damage, which must not stop the other apps.
      if (!isDamageError(cause)) throw cause
    }
  }

  /** Called at the end of a pass, after the spaces were saved. */
  update(interests: Interests, spaces: ReadonlyMap<string, Space>): void {
    for (const [key, appId] of this.#marks) {
      if (interests.hasReady(appId)) continue
      this.#rows.delete(key)
      this.#marks.delete(key)
    }
    for (const appId of interests.readyApps()) {
      const space = spaces.get(appId)
      // A space that was never saved has nothing to read.
      if (space?.savedBytes === undefined || this.#marks.has(space.prefix + unservedRow)) continue
      this.#rows.put(space.prefix + unservedRow, '')
      this.#marks.set(space.prefix + unservedRow, appId)
    }
  }
}
