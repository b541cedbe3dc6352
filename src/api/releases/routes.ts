/** Lists the releases of an app, and goes back to one. */

import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import type { App } from '../../model/objects.ts'
import { hasServed, type OpenDeploy, type Release } from '../../model/releases/release.ts'
import type { Reads } from '../../store/state/state.ts'
import type { WireDeployRecord } from '../../wire/versions.ts'
import { requireApp, withAdminRequest } from '../admin.ts'
import { deployIdOf } from '../deploy/deploy-id.ts'
import { type LockDeps, waitForOtherDeploy } from '../deploy/locks.ts'
import type { WantedFilesDeps } from '../deploy/wanted-files.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import type { SecretsDeps } from '../projects/secrets.ts'
import { deployAttemptsApi } from './attempts.ts'
import { hasFailed, rollBackApp } from './rollback.ts'

/** The most unchanged functions that an item lists. */
const unchangedMax = 200

export function releaseHistoryApi(
  shared: LockDeps & SecretsDeps & WantedFilesDeps & { readonly readBarrier: ReadBarrier },
): RouteHandlers {
  const { state } = shared
  return {
    ...deployAttemptsApi(shared),
    'GET /fnd/v1/apps/:app_id/deploys': ({ params, request }) => {
      const app = requireApp(state, params.app_id)
      return jsonResponse({ items: listHistory(state, app, deployIdOf(request)) })
    },
    'POST /fnd/v1/apps/:app_id/rollback': async ({ params, body, request }) => {
      const deps = withAdminRequest(shared, request)
      if (!body.dry_run)
        await waitForOtherDeploy(deps, request, requireApp(state, params.app_id).name)
      await deps.readBarrier.linearize()
      const app = requireApp(state, params.app_id)
      const before = listHistory(state, app, deployIdOf(request))
      const { target, subject, next = null } = await rollBackApp(deps, app, body)
      const listed = target && before.find(one => one.number === subject.number)
      return jsonResponse({
        deploy: listed ?? { ...toWire(subject, []), number: target ? subject.number : 0 },
        to: target?.release.number ?? null,
        failed_tries: [],
        changes: target?.plan.changes ?? [],
        warnings: target?.plan.warnings ?? [],
        next,
      })
    },
  }
}

/** The deploys since the newest release come first, as one item. A running one sees only itself. */
function listHistory(state: Reads, app: App, ownId: string | undefined): WireDeployRecord[] {
  const releases = state.releases(app)
  const number = (releases[0]?.number ?? 0) + 1
  const stored = state.openDeploys(app).filter(one => one.number > 0)
  const recent = stored.filter(one => one.number === number)
  const shown = recent.find(one => one.changed.length > 0 || one.snapshots?.length)
  const snapshots = recent.find(one => one.snapshots?.length)?.snapshots
  const changed = [...new Set(recent.flatMap(one => one.changed))]
  const own = stored.find(({ id }) => id === ownId && !releases.some(one => one.id === id))
  const unfinished = own ?? (shown && { ...shown, changed, snapshots })
  // A rollback that has not served has undone nothing, unless it is still under way.
  const effective = releases.filter(
    (one, at) => hasServed(one) || (at === 0 && !hasFailed(state, one)),
  )
  const versionsIn = state.releasedVersions(app.id)
  return [...(unfinished ? [unfinished] : []), ...releases].map(one => {
    const failed = stored.findLast(
      other => other.number === one.number && other.snapshots?.length,
    )?.snapshots
    const undoing = effective.findLast(
      ({ number, to = Infinity }) => number > one.number && to < one.number,
    )
    const wire = toWire(one, versionsIn(one === unfinished ? number : one.number))
    return {
      ...wire,
      failed_snapshots: Bun.deepEquals(failed, one.snapshots) ? [] : snapshotsToWire(failed),
      undone_by: wire.undone_by ?? undoing?.number ?? null,
      ...(ownId !== undefined && one.id === ownId && { is_own: true }),
    }
  })
}

function toWire(one: Release | OpenDeploy, all: readonly [string, number][]): WireDeployRecord {
  const { number, author, changed } = one
  const release = 'kind' in one ? one : undefined
  const versions = new Map(release?.versions ? Object.entries(release.versions) : all)
  const unchanged = versions.keys().filter(name => !changed.includes(name))
  const names = [...changed, ...unchanged.take(unchangedMax)].filter(Boolean).sort()
  return {
    number,
    kind: release?.kind ?? 'unfinished',
    served: release !== undefined && hasServed(release),
    created_at: timeText(one.atMs),
    author,
    commit: one.commit ?? null,
    summary: release?.summary || null,
    files: [...(one.files ?? [])],
    profiles: [...(one.profiles ?? [])],
    functions: names.map(name => ({
      name,
      version: versions.get(name) ?? null,
      changed: changed.includes(name),
    })),
    app_changed: changed.includes(''),
    incomplete: release === undefined || release.isAttempt === true,
    snapshots: snapshotsToWire(one.snapshots),
    failed_snapshots: [],
    to: release?.to ?? null,
    undoes: release?.undoes ?? null,
    undone_by: release?.undoneBy ?? null,
  }
}

function snapshotsToWire(all: Release['snapshots'] = []): WireDeployRecord['snapshots'] {
  return all.map(({ volumeId, ...rest }) => ({ volume_id: volumeId, ...rest }))
}
