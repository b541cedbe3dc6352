/** Docker from Ubuntu's snap responds like any other, but cannot run fnd's containers. Pure. */
import type { EngineFacts } from './engine.ts'

export const snapProblem =
  "Docker's snap cannot start containers with no-new-privileges, or mount fnd's volumes"
export const snapAdvice =
  "use the package docker.io or Docker's own docker-ce; they do not take over the snap's " +
  'containers, images and volumes'

export function isSnap(facts: Pick<EngineFacts, 'rootDir'> | undefined): boolean {
  return facts?.rootDir.startsWith('/var/snap/') === true
}
