/** Tells from the annotations which services have no trial start. Pure. */
import type { UploadedFn } from '../types.ts'

/** It has a volume or a private port, so the deploy is stored before it starts. */
export function startsOnlyForReal({ annotations, stored }: UploadedFn): boolean {
  return [
    'fnd.io/volumes',
    'fnd.io/named-volumes',
    'fnd.io/volume-layout',
    'fnd.io/tcp',
    'fnd.io/publish',
    'fnd.io/any-port',
  ].some(key => annotations[key] ?? stored?.[key])
}

/** It also replaces an earlier version, so it first starts in a rollout. */
export function startsInRollout(fn: UploadedFn): boolean {
  return fn.storedId !== undefined && startsOnlyForReal(fn)
}
