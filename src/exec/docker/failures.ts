/** Tells the ways apart in which a request to the Docker daemon fails. */
import { FndError } from '../../base/errors.ts'
import { reportFault } from '../../base/faults.ts'
import { DockerError } from './engine.ts'

/** Whether the daemon refused or is unreachable, as opposed to a bug in fnd. */
export function isOperational(cause: unknown): cause is DockerError | FndError {
  return cause instanceof DockerError || cause instanceof FndError
}

/** Whether there was no response, so that the request may still take effect. */
export function isUnavailable(cause: unknown): boolean {
  return cause instanceof FndError && cause.code === 'docker-unavailable'
}

/** A refusal counts too: the container is gone or being removed, or the sweep will remove it. */
export async function reachesDaemon(removal: Promise<unknown>): Promise<boolean> {
  try {
    await removal
  } catch (cause) {
    if (!isOperational(cause)) reportFault(cause, { operation: 'removing a container' })
    return !isUnavailable(cause)
  }
  return true
}
