/** A node that lags behind its cluster must not respond 404 for a function that exists. */
import { type ErrorCode, FndError } from '../base/errors.ts'
import type { Routes } from '../store/state/state.ts'

export interface CatchUp {
  /** Set for a moment after the node's start. Calls wait for it; it never rejects. */
  readonly starting: Promise<void> | undefined
  /**
   * Resolves when this node has every change that was acknowledged before this call. Rejects with
   * a 503 `FndError` when that cannot be confirmed soon.
   */
  confirm(): Promise<void>
}

const staleCodes: readonly ErrorCode[] = [
  'app-not-found',
  'fn-not-found',
  'fn-version-not-found',
  'trigger-not-found',
  'route-not-found',
  'token-unconfirmed',
]

/** Whether the request may succeed once this node is current. */
export function mayBeStale(error: unknown): boolean {
  return error instanceof FndError && staleCodes.includes(error.code)
}

/** Resolves when `routes` is current enough to say whether the function exists. */
export async function catchUpOnFn(catchUp: CatchUp, routes: Pick<Routes, 'fnById'>, id: string) {
  await catchUp.starting
  if (routes.fnById(id) === undefined) await catchUp.confirm()
}
