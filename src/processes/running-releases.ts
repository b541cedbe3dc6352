/** Tracks the release commands and jobs on this node, so that any node can show and abort them. */

import * as is from '../base/shape.ts'
import { inBody, inHead } from '../cluster/link/formats.ts'
import { type GatherResult, PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import { runsOnce } from '../model/images/service.ts'
import { hasVolume } from '../model/volumes/volume-settings.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { ReleaseControl, RunningRelease } from './types.ts'

interface Release {
  readonly route: FnRoute
  /** Undefined while the command waits for a scheduled one. */
  startedMs: number | undefined
  readonly controller: AbortController
  /** Fires when the deploy that waits for the command has gone. */
  readonly clientGone: AbortSignal
}

interface Registration extends Disposable {
  readonly signal: AbortSignal
  markBegun(): void
}

type Query = is.Infer<typeof isQuery>
const isQuery = is.object({ app: is.text, aborts: is.boolean })

const runningMethod = new PeerMethod('release.running', {
  request: inHead(isQuery),
  response: inBody(
    is.array(is.objectOf<RunningRelease>({ fn: is.text, node: is.count, isAborted: is.boolean })),
  ),
})

/** A command that somebody watches, and that keeps no visitor waiting, is not reported earlier. */
const quietMs = 30_000

export class RunningReleases implements ReleaseControl {
  /** Set when the node stops, which might cut a new command off. */
  isClosed = false
  readonly #all = new Set<Release>()
  readonly #gather: (query: Query) => Promise<GatherResult<readonly RunningRelease[]>>

  constructor(cluster: ClusterParts) {
    this.#gather = runningMethod.share(cluster, ({ app, aborts }) => {
      const own = [...this.#all].filter(({ route }) => route.app.name === app)
      if (aborts) for (const { controller } of own) controller.abort()
      return own.map(({ route, controller }) => ({
        fn: route.fn.name,
        node: cluster.nodeId,
        isAborted: controller.signal.aborted,
      }))
    })
    cluster.problems.add(() => [...this.#all].flatMap(one => warningOf(one) ?? []))
  }

  /** Registers a command until the result is disposed. Its signal asks the command to stop. */
  add(route: FnRoute, clientGone: AbortSignal): Registration {
    const controller = new AbortController()
    const release: Release = { route, clientGone, controller, startedMs: undefined }
    this.#all.add(release)
    return {
      signal: controller.signal,
      markBegun() {
        release.startedMs = performance.now()
      },
      [Symbol.dispose]: () => void this.#all.delete(release),
    }
  }

  get routes(): FnRoute[] {
    return Array.from(this.#all, ({ route }) => route)
  }

  list(app: string): Promise<GatherResult<readonly RunningRelease[]>> {
    return this.#gather({ app, aborts: false })
  }

  abort(app: string): Promise<GatherResult<readonly RunningRelease[]>> {
    return this.#gather({ app, aborts: true })
  }
}

/** Expected, because one app's migration must not fail a script that checks the cluster. */
function warningOf({ route, startedMs, clientGone }: Release): Warning | undefined {
  if (startedMs === undefined) return undefined
  const ageMs = performance.now() - startedMs
  const effects = [
    ...(clientGone.aborted ? ['its deploy was interrupted'] : []),
    ...(hasVolume(route) && !runsOnce(route.fn) ? ['it holds the volume, so requests wait'] : []),
  ]
  if (effects.length === 0 && ageMs < quietMs) return undefined
  const path = `${route.app.name}/${route.fn.name}`
  const subject = runsOnce(route.fn) ? `the job ${path}` : `the release command of ${path}`
  const fact = `${subject} has been running for ${Math.round(ageMs / 1000)} s`
  return {
    code: 'release-running',
    message: [fact, ...effects].join('; '),
    hint: `wait for it, or stop it with: fnd abort ${route.app.name}`,
    subject: path,
    expected: true,
  }
}
