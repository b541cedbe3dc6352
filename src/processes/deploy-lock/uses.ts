/** The deploys that this node knows to be alive. Peers ask for this list, which is not stored. */

import * as is from '../../base/shape.ts'
import { inBody, inHead } from '../../cluster/link/formats.ts'
import { type GatherResult, type PeerEndpoint, PeerMethod } from '../../cluster/link/peer-method.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { LockUse } from './decide.ts'

const usesMethod = new PeerMethod('deploy-lock.uses', {
  request: inHead(is.text),
  response: inBody(
    is.array(
      is.objectOf<LockUse>({ id: is.text, kind: is.literal('waiting', 'client', 'command') }),
    ),
  ),
})

/** How long a use outlasts its request, which gives the client time to send the next one. */
const lingerMs: Readonly<Record<LockUse['kind'], number>> = {
  waiting: 2000,
  client: 30_000,
  command: 0,
}

interface Entry extends LockUse {
  readonly app: string
  /** Infinite while the request is open. */
  untilMs: number
}

export class LockUses {
  readonly gather: (app: string) => Promise<GatherResult<readonly LockUse[]>>
  readonly #clock: ClusterParts['clock']
  #entries: Entry[] = []

  constructor(cluster: PeerEndpoint & Pick<ClusterParts, 'clock'>) {
    this.#clock = cluster.clock
    this.gather = usesMethod.share(cluster, app =>
      this.#live().flatMap(one => (one.app === app ? { id: one.id, kind: one.kind } : [])),
    )
  }

  /** Counts until the result is disposed, and then lingers unless `clientGone` has fired. */
  add(app: string, use: LockUse, clientGone?: AbortSignal): Disposable {
    const entry = { app, ...use, untilMs: Infinity }
    const isReplaced = (one: Entry): boolean =>
      use.kind !== 'command' && one.app === app && one.id === use.id && one.kind !== 'command'
    this.#entries = [...this.#live().filter(one => !isReplaced(one)), entry]
    return {
      [Symbol.dispose]: () => {
        entry.untilMs = this.#clock.monotonicMs() + (clientGone?.aborted ? 0 : lingerMs[use.kind])
      },
    }
  }

  /** Forgets the client of a deploy, but not its commands. */
  removeClient(app: string, id: string): void {
    this.#entries = this.#live().filter(
      one => one.app !== app || one.id !== id || one.kind === 'command',
    )
  }

  /** Whether this node handles a command, of any app or of the given one. */
  hasCommands(app?: string): boolean {
    return this.#live().some(one => one.kind === 'command' && one.app === (app ?? one.app))
  }

  #live(): Entry[] {
    const nowMs = this.#clock.monotonicMs()
    return this.#entries.filter(({ untilMs }) => untilMs > nowMs)
  }
}
