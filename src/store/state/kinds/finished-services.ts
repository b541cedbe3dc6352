/**
 * Marks services as finished, and removes the mark when a command asks for another run. A finished
 * service never has a rollout, because that would start its previous version again.
 */
import * as is from '../../../base/shape.ts'
import type { Fn } from '../../../model/objects.ts'
import { finishedMarker, isFinished } from '../../../model/services/finished.ts'
import type { Applied } from '../applied.ts'
import { conflict, done, rule } from '../kind.ts'
import { clusterVersionOf, type Tx } from '../rows.ts'
import { findFn, patchedFn, putFn } from './fns.ts'
import {
  countRestart,
  findRollout,
  finishesSince,
  removeRollout,
  restartsOf,
} from './versions/rollouts.ts'
import { markTried } from './versions/untried-versions.ts'

const finishShape = {
  fnId: is.text,
  atMs: is.count,
  // The remaining fields identify the run, so that a late report cannot end a newer one.
  restarts: is.count,
  /** The function's `updatedMs`. The leader would restamp a field of that name. */
  revision: is.count,
  rolloutId: is.optional(is.text),
}

const rules = { 'service.finish': rule(finishesSince, finishShape, finish) }

export const finishedServices = { tables: '', damage: {}, rules, queries: () => ({}) }

function finish(tx: Tx, { fnId, atMs, ...run }: is.Fields<typeof finishShape>): Applied {
  const fn = findFn(tx, fnId)
  if (fn === undefined) return conflict('fn-not-found')
  const isSameRun =
    fn.updatedMs === run.revision &&
    restartsOf(tx, fnId) === run.restarts &&
    findRollout(tx, fnId)?.id === run.rolloutId
  if (!isSameRun) return conflict('rollout-superseded')
  markTried(tx, fnId)
  return done([...putMarker(tx, fn, String(atMs)).changes, removeRollout(tx, fnId)])
}

/** Applies a command of this type to a function, and lets a finished one run again if it should. */
export function withNextRun(tx: Tx, type: string, fnId: string, apply: () => Applied): Applied {
  const before = findFn(tx, fnId)
  const applied = apply()
  if (before === undefined || !isFinished(before) || !applied.outcome.ok) return applied
  const after = findFn(tx, fnId)
  // The version is compared only for the replay of old entries.
  if (after === undefined || clusterVersionOf(tx) < finishesSince) return applied
  if (type === 'fn.update' && staysFinished(before, after)) return applied
  // The count gives the run a spec of its own, which no node remembers as finished.
  countRestart(tx, fnId)
  const { outcome, changes } = putMarker(tx, after, '""')
  return { outcome, changes: [...applied.changes, ...changes] }
}

/** A change of config or settings must not repeat a seed. */
function staysFinished(before: Fn, after: Fn): boolean {
  const isKept = (key: string): boolean => before.annotations[key] === after.annotations[key]
  return before.image === after.image && isKept(finishedMarker) && isKept('fnd.io/restart')
}

function putMarker(tx: Tx, fn: Fn, value: string): Applied {
  return putFn(tx, patchedFn(fn, { annotations: { [finishedMarker]: value } }))
}
