/** Connects the requests of a deploy, so that together they save one release. */

import { FndError } from '../../base/errors.ts'
import { deployAgeHeader } from '../../model/access.ts'
import { type DeployMark, hasOtherFiles, isSameDeploy } from '../../model/deploys/mark.ts'
import type { App } from '../../model/objects.ts'
import type { OpenDeploy } from '../../model/releases/release.ts'
import type { ProjectInput } from '../../wire/deploys.ts'
import type { AdminDeps, WithAdminRequest } from '../admin.ts'
import { deployIdOf } from '../deploy/deploy-id.ts'

type Deps = WithAdminRequest<Pick<AdminDeps, 'state' | 'clock' | 'ids'>>
type Details = Omit<DeployMark, 'appName' | 'id' | 'atMs' | 'ageMs' | 'author' | 'commit'>

/** Makes the further changes of this request a part of its deploy. */
export function markRequest(deps: Deps, appName: string, details: Details = {}): void {
  deps.adminRequest.deployMark = markOf(deps, appName, details)
}

function markOf(deps: Deps, appName: string, details: Details): DeployMark {
  const { clock, ids, adminRequest } = deps
  if (adminRequest.deployMark) return { ...adminRequest.deployMark, ...details }
  const { request } = adminRequest.parts
  const atMs = clock.nowMs()
  return {
    appName,
    id: deployIdOf(request) ?? (request.headers.has(deployAgeHeader) ? '' : ids.next()),
    atMs,
    ageMs: Math.min(Math.max(adminRequest.deployAgeMs(), 0), atMs),
    author: adminRequest.identity.name,
    commit: adminRequest.audit()?.commit,
    ...details,
  }
}

export function findAppByName({ state }: Pick<Deps, 'state'>, name: string): App | undefined {
  return state.apps({ name }, { after: '', limit: 1 })[0]
}

/** The deploy that this request belongs to, also if its client sends no ID. */
export function findOwnDeploy(deps: Deps, appName: string): OpenDeploy | undefined {
  const [app, mark] = [findAppByName(deps, appName), markOf(deps, appName, {})]
  return app && deps.state.openDeploys(app).find(one => isSameDeploy(one, mark))
}

/** Adds details to this request's deploy, if its app exists. Rejects with `FndError`. */
export async function noteDeploy(deps: Deps, appName: string, details: Details): Promise<void> {
  markRequest(deps, appName)
  if (findAppByName(deps, appName) === undefined) return
  const outcome = await deps.adminRequest.proposeMark(markOf(deps, appName, details))
  if (!outcome.ok) throw new FndError(outcome.code)
}

/**
 * Notes that the last request of a deploy has succeeded. Even without a change of its own, a deploy
 * saves a release if it completes a failed one, or if it has other files or profiles.
 */
export async function noteCompletion(deps: Deps, input: ProjectInput): Promise<void> {
  const { name, files, profiles } = input
  const app = findAppByName(deps, name)
  if (input.is_partial || app === undefined) return
  const own = findOwnDeploy(deps, name)
  const isStored = own?.isReported && own.isAttempt === false
  const isOpen = own?.number || deps.state.openDeploys(app).some(one => one.changed.length > 0)
  const last = files && (own?.files ? own : deps.state.releases(app).find(one => one.files))
  if (hasOtherFiles(input, last) || (isOpen && !isStored))
    await noteDeploy(deps, name, { files, profiles, isAttempt: false, isComplete: true })
}
