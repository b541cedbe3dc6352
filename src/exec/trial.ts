/** Starts code once before anything depends on it, so that a deploy can report its errors. */

import { FndError } from '../base/errors.ts'
import type { App, Fn } from '../model/objects.ts'
import type { Driver, FnSpec } from './driver.ts'

export interface TrialDeps {
  readonly drivers: readonly Driver[]
  readonly newId: () => string
}

/** What a trial start reveals about the code. */
export interface Trial {
  /** The code has routes of its own, and should get all requests below its URL. */
  readonly isApp: boolean
  /** For a web service: the status of its response, and what `StartFailure` says of runtimes. */
  readonly status?: number | undefined
  readonly runtime?: string
  readonly node?: string
}

/** `hosts` replace the stored ones. Rejects with `FndError` when the code does not start. */
export type TryStart = (app: App, fn: Fn, hosts?: readonly string[]) => Promise<Trial>

/** Rejects with `FndError` if the instance does not become ready. */
export async function tryStart(spec: FnSpec, { drivers, newId }: TrialDeps): Promise<Trial> {
  const driver = drivers.find(one => one.takes(spec.image))
  if (driver === undefined) throw new FndError('image-driver-missing', { detail: spec.image })
  await driver.prepare(spec)
  const instance = await driver.start(
    { ...spec, isTrial: true },
    newId(),
    new AbortController().signal,
  )
  await instance.stop(0)
  return { isApp: instance.isApp === true, status: instance.status }
}
