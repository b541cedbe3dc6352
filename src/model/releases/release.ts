/**
 * A release is a numbered, complete state of an app. Pure. The state machine calls these functions,
 * so changing their results needs a new command version.
 */

import { assert } from '../../base/errors.ts'
import { parseExact, stringifyExact } from '../../base/parse/json-text.ts'
import type { DeployMark } from '../deploys/mark.ts'
import type { WantedFiles } from '../named-volumes/wanted-files.ts'
import type { App, Fn, Trigger } from '../objects.ts'

export const releasesSince = 13

/** Has the same value as `fnd.io/stopped-at` if a deploy has stopped the service. */
export const retiredMarker = 'fnd-deploy/retired'

/** Marks a protected function that an earlier deploy has left out of its project. */
export const droppedMarker = 'fnd-deploy/dropped'

type Origin = Pick<DeployMark, 'atMs' | 'author' | 'commit' | 'files' | 'profiles' | 'snapshots'>

export interface Release extends Origin {
  readonly number: number
  /** A `record` has no content. It is a failed or undone deploy, or a rollback, of 0.9.0. */
  readonly kind: 'deploy' | 'change' | 'rollback' | 'restore' | 'record'
  /** The ID of the deploy's lock. */
  readonly id?: string | undefined
  /** Describes a change by hand, without its values. */
  readonly summary?: string | undefined
  /** The names of the changed functions. `''` stands for the app. */
  readonly changed: readonly string[]
  /** The newest release that served before it. A rollback inherits this from its target. */
  readonly previous?: number | undefined
  /** The IDs of the functions that have yet to start. It has served once there are none. */
  readonly waitsFor: readonly string[]
  readonly to?: number | undefined
  readonly undoes?: number | undefined
  /** These three are set only if it was a record of 0.9.0. */
  readonly undoneBy?: number | undefined
  readonly versions?: Readonly<Record<string, number>> | undefined
  readonly isAttempt?: boolean | undefined
}

/** A deploy that is running or has failed. */
export interface OpenDeploy extends Origin, Pick<DeployMark, 'id' | 'isAttempt' | 'hasJobs'> {
  /** The number that its release would have had when it began to store; 0 before that. */
  readonly number: number
  readonly beganMs?: number | undefined
  /** What it has changed, as long as no release or rollback has followed. */
  readonly changed: readonly string[]
  /** The newest release that had served when it began to store. */
  readonly previous?: number | undefined
  /** Its client will report the success, so the server must not assume it. */
  readonly isReported?: boolean | undefined
  /** The next rollback may be meant for this deploy, as in `fnd deploy || fnd rollback`. */
  readonly holdsRollback: boolean
  /** The functions that it deploys. Undefined if it may be any. */
  readonly fns?: readonly string[] | undefined
}

export interface ReleasedFn {
  readonly fn: Fn
  readonly version: number
  /** Set if the service had done its work, which a rollback must not repeat. */
  readonly finishedAt?: string | undefined
}

export interface ReleaseContent {
  readonly app: App
  readonly fns: readonly ReleasedFn[]
  readonly triggers: readonly Trigger[]
  /** Undefined if the app has stored none. */
  readonly files: WantedFiles | undefined
}

/** These annotations say what an app is doing at the moment, and not what it is. */
const momentaryKeys = [
  'fnd.io/stopped-at',
  'fnd.io/paused',
  'fnd.io/restoring',
  'fnd.io/service-names',
  'fnd-deploy/finished-at',
  droppedMarker,
]

/** Returns the object as a release holds it. */
export function asReleased<T extends App | Fn | Trigger>(object: T): T {
  const isRetirement = (key: string, value: string): boolean =>
    key === 'fnd.io/stopped-at' && object.annotations[retiredMarker] === value
  const entries = Object.entries(object.annotations)
    .filter(([key, value]) => !momentaryKeys.includes(key) || isRetirement(key, value))
    .map(([key, value]) => [key, key.startsWith('fnd.io/schedule.') ? withoutPause(value) : value])
  return { ...object, annotations: Object.fromEntries(entries), updatedMs: 0 }
}

function withoutPause(schedule: string): string {
  const { paused: _, ...fields } = Object(parseExact(schedule))
  return stringifyExact(fields)
}

export function hasServed(release: Release): boolean {
  return release.kind !== 'record' && release.waitsFor.length === 0
}

/** The number of `release` if that has served, and otherwise of the last one before it that has. */
export function lastServedOf(release: Release | undefined): number | undefined {
  return release && hasServed(release) ? release.number : release?.previous
}

/** The newest release, and those that repeated rollbacks reach from it. `all` is newest first. */
export function chainOf(all: readonly Release[]): Release[] {
  const chain: Release[] = []
  for (const release of all) {
    const last = chain.at(-1)
    if (last ? release.number === last.previous : release.kind !== 'record') chain.push(release)
  }
  return chain
}

/** A rollback to an incomplete release would remove what is missing from it. */
export function assertWhole({ app, fns, triggers }: ReleaseContent): void {
  const ids = new Set(fns.map(({ fn }) => fn.id))
  const names = new Set(fns.map(({ fn }) => fn.name))
  assert(ids.size === fns.length && names.size === fns.length, 'a release has each function once')
  assert(
    fns.every(({ fn }) => fn.appId === app.id) && triggers.every(({ fnId }) => ids.has(fnId)),
    'the functions and triggers of a release belong to its app',
  )
}
