/** Waits for a container to become ready, and explains why a start failed. */
import { assert, FndError } from '../../../base/errors.ts'
import type { Exit } from '../../driver.ts'
import { findListener } from '../../instances/listener.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { markerName } from '../files/socket-dirs.ts'
import type { Container } from './container.ts'
import { iofsTarget } from './container-spec.ts'

export interface SocketWait {
  readonly engine: Engine
  readonly container: Container
  readonly dirFd: number
  readonly deadlineMs: number
  readonly signal: AbortSignal
}

/** Resolves to the socket, whose descriptor the caller must close. Rejects with `FndError`. */
export async function waitForSocket(wait: SocketWait): Promise<{ fd: number; path: string }> {
  const { container, dirFd, deadlineMs, signal } = wait
  for (let polls = 0; ; polls++) {
    const listener = findListener(dirFd)
    if (listener.kind === 'ready') return listener
    if (listener.kind === 'refused') throw new FndError('init-failed', { detail: listener.reason })
    if (container.exit !== undefined) throw earlyExitError(container.exit, container.streams.tail)
    if (signal.aborted) throw new FndError('init-failed', { detail: 'the start was cancelled' })
    if (performance.now() >= deadlineMs) throw await timeoutError(wait)
    await Bun.sleep(polls < 500 ? 1 : 10)
  }
}

function earlyExitError(exit: Exit, tail: string): FndError {
  const status = exit.signal === null ? `exit code ${exit.code}` : exit.signal
  const hint = exit.signal === 'SIGKILL' ? `${status}, possibly out of memory` : status
  const why = exit.outOfMemory ? 'out of memory, raise the memory of the function' : hint
  return new FndError('init-failed', { detail: tail === '' ? why : `${why}: ${tail}` })
}

/** The socket may exist after all, in a directory that only the daemon sees. */
async function timeoutError({ engine, container }: SocketWait): Promise<FndError> {
  const path = `${iofsTarget}/${markerName}`
  try {
    await engine.request(docker => docker.getContainer(container.id).infoArchive({ path }))
  } catch (cause) {
    if (cause instanceof DockerError && cause.statusCode === 404 && container.exit === undefined) {
      return new FndError('rendezvous-unseen')
    }
    if (!(cause instanceof DockerError || cause instanceof FndError)) throw cause
  }
  const { tail } = container.streams
  return new FndError('init-timeout', tail === '' ? {} : { detail: tail })
}

const imageErrorPattern =
  /OCI runtime|exec format|executable file not found|no command specified|crun:|runc /i

/** Turns a `DockerError` into an error for the caller; other errors are returned unchanged. */
export function toStartError(cause: unknown, engine: Engine): unknown {
  if (!(cause instanceof DockerError)) return cause
  const { message, statusCode } = cause
  assert(statusCode >= 400, 'a Docker error has an error status')
  if (
    /bind source path does not exist|no such file or directory.*iofs|statfs .*iofs/.test(message)
  ) {
    return new FndError('rendezvous-unseen', { detail: `${engine.address}: ${message}` })
  }
  if (/no space left on device|disk quota exceeded/i.test(message)) {
    return new FndError('docker-disk-full', { detail: message })
  }
  // The image is the cause: its program is missing or not executable.
  if (imageErrorPattern.test(message)) {
    return new FndError('init-failed', { detail: message, cause })
  }
  return new FndError('container-refused', { detail: message, cause })
}
