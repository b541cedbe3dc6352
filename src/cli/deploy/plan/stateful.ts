/** Tells from the annotations which services have no trial start. Pure. */
import type { UploadedFn } from '../types.ts'

/** Whether the service has a volume or a private port, so its deploy is stored before it starts. */
export function skipsTrialStart({ annotations, stored }: UploadedFn): boolean {
  return [
    'fnd.io/volumes',
    'fnd.io/named-volumes',
    'fnd.io/volume-layout',
    'fnd.io/tcp',
    'fnd.io/publish',
    'fnd.io/any-port',
  ].some(key => annotations[key] ?? stored?.[key])
}
