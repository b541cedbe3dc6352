/** Starts code once before anything depends on it, so that a deploy can report its faults. */
import { FndError } from '../errors.ts'
import type { Driver, FnSpec } from './driver.ts'

export interface TrialParts {
  readonly drivers: readonly Driver[]
  readonly newId: () => string
}

/** What a start shows of the code. */
export interface Trial {
  /** The code has routes of its own, and is to get the requests below its address. */
  readonly isApp: boolean
}

/** Rejects with `FndError` when no instance of it gets ready. */
export async function tryStart(spec: FnSpec, { drivers, newId }: TrialParts): Promise<Trial> {
  const driver = drivers.find(one => one.takes(spec.image))
  if (driver === undefined) throw new FndError('image-driver-missing', { detail: spec.image })
  await driver.prepare(spec)
  const instance = await driver.start(spec, newId(), new AbortController().signal)
  await instance.stop(0)
  return { isApp: instance.isApp === true }
}
