/** Keeps release commands apart while a node is too old for stored locks. */

import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { inBody, inHead } from '../../cluster/link/formats.ts'
import { joinLists, type PeerEndpoint, PeerMethod } from '../../cluster/link/peer-method.ts'

/** Takes an app's name. A node that claims the app responds with its own id. */
const holdersMethod = new PeerMethod('release.holders', {
  request: inHead(is.text),
  response: inBody(is.array(is.count)),
})

const retryMs = 200
const quietTries = 4

export type ClaimApp = (app: string, signal: AbortSignal, onWait: () => void) => Promise<Disposable>

/** A node claims the app and then looks for other claims, so of two rivals one sees the other. */
export function shareClaims(cluster: PeerEndpoint): ClaimApp {
  const claimed = new Set<string>()
  const gather = holdersMethod.share(cluster, app => (claimed.has(app) ? [cluster.nodeId] : []))
  return async (app, signal, onWait) => {
    for (let tries = 0; !signal.aborted; tries++) {
      if (!claimed.has(app)) {
        claimed.add(app)
        const isAlone = joinLists(await gather(app)).length === 1
        if (isAlone) return { [Symbol.dispose]: () => void claimed.delete(app) }
        claimed.delete(app)
      }
      if (tries === quietTries) onWait()
      await Bun.sleep(retryMs * (0.5 + Math.random()))
    }
    throw new FndError('client-gone')
  }
}
