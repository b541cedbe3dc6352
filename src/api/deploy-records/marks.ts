/** Connects the requests of a deploy to its record. There is none during a rolling upgrade. */

import { FndError } from '../../base/errors.ts'
import { deployAgeHeader } from '../../model/access.ts'
import {
  type DeployMark,
  type DeployRecord,
  type DeploySnapshot,
  findOwnRecord,
} from '../../model/deploys/record.ts'
import type { ProjectInput } from '../../wire/deploys.ts'
import type { AdminDeps, WithAdminRequest } from '../admin.ts'
import { deployIdOf } from '../deploy/deploy-id.ts'
import { hasLastFailed } from './history.ts'

type Deps = WithAdminRequest<Pick<AdminDeps, 'state' | 'clock' | 'ids'>>
type Details = Pick<
  DeployMark,
  'files' | 'profiles' | 'snapshots' | 'isAttempt' | 'hasJobs' | 'undoes' | 'undoesFrom'
>

/** Makes the further changes of this request a part of its deploy's record. */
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

function findAppId({ state }: Deps, name: string): string | undefined {
  return state.apps({ name }, { after: '', limit: 1 })[0]?.id
}

function recordsOfApp(deps: Deps, name: string): DeployRecord[] | undefined {
  const appId = findAppId(deps, name)
  return appId === undefined ? undefined : deps.state.deployRecords(appId)
}

/** The record of the deploy that this request belongs to, also if its client sends no ID. */
export function findDeployRecord(deps: Deps, appName: string): DeployRecord | undefined {
  const mark = markOf(deps, appName, {})
  return findOwnRecord(recordsOfApp(deps, appName) ?? [], mark)
}

/** Creates the record if necessary. Returns undefined if the app cannot have one yet. */
async function writeRecord(
  deps: Deps,
  appName: string,
  details: Details,
): Promise<DeployRecord | undefined> {
  markRequest(deps, appName)
  const mark = markOf(deps, appName, details)
  if (mark === undefined || recordsOfApp(deps, appName) === undefined) return undefined
  const outcome = await deps.adminRequest.proposeMark(mark)
  if (!outcome.ok) throw new FndError(outcome.code)
  return findDeployRecord(deps, appName)
}

/**
 * Adds snapshots to the record of this request's deploy, whose `snapshots` are undefined until the
 * first call. A volume keeps the first one that it gets. Rejects with `FndError`.
 */
export function attachSnapshots(
  deps: Deps,
  appName: string,
  snapshots: readonly DeploySnapshot[],
): Promise<DeployRecord | undefined> {
  return writeRecord(deps, appName, { snapshots })
}

/** Records a deploy that may end without storing its changes, so that a rollback stops at it. */
export async function recordAttempt(deps: Deps, appName: string): Promise<void> {
  await writeRecord(deps, appName, { isAttempt: true })
}

/** A job is an attempt too, because an unchanged one may fail before the deploy stores anything. */
export async function recordJob(deps: Deps, appName: string): Promise<void> {
  await writeRecord(deps, appName, { isAttempt: true, hasJobs: true })
}

/**
 * Ends the attempt of a deploy whose last request had no change that could carry the mark. The
 * repeat of a failed deploy gets a record even without changes, because it ends the failures.
 */
export async function recordCompletion(deps: Deps, input: ProjectInput): Promise<void> {
  const appId = findAppId(deps, input.name)
  if (input.is_partial || appId === undefined) return
  const own = findDeployRecord(deps, input.name)
  if (own === undefined ? hasLastFailed(deps.state, appId) : own.isAttempt)
    await writeRecord(deps, input.name, { isAttempt: false })
}

/** A deploy without changes gets a record if the next one must remember other files or profiles. */
export async function recordSources(deps: Deps, input: ProjectInput): Promise<void> {
  const { name, files, profiles } = input
  if (files === undefined) return
  const last = recordsOfApp(deps, name)?.find(one => one.files !== undefined)
  if (!Bun.deepEquals([last?.files, last?.profiles ?? []], [files, profiles ?? []]))
    await writeRecord(deps, name, { files, profiles })
}
