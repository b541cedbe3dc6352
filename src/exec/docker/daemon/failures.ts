/** Classifies the failures of requests to the Docker daemon. */
import { FndError } from '../../../base/errors.ts'
import { reportFault } from '../../../base/faults.ts'
import { DockerError } from './engine.ts'

/** Whether the daemon refused or is unreachable, as opposed to a bug in fnd. */
export function isOperational(cause: unknown): cause is DockerError | FndError {
  return cause instanceof DockerError || cause instanceof FndError
}

/** Whether there was no response, so that the request may still take effect. */
export function isUnavailable(cause: unknown): boolean {
  return cause instanceof FndError && cause.code === 'docker-unavailable'
}

/**
 * Whether the daemon responded to a removal. An error response counts too: the container is then
 * gone or being removed, or the sweep will remove it.
 */
export async function reachesDaemon(removal: Promise<unknown>): Promise<boolean> {
  try {
    await removal
  } catch (cause) {
    if (!isOperational(cause)) reportFault(cause, { operation: 'removing a container' })
    return !isUnavailable(cause)
  }
  return true
}
