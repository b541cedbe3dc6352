/**
 * Runs pulls: one at a time for each image and credential, however many calls wait for it, each
 * with its own deadline. A registry that hangs delays no other image, and does not mark the daemon
 * as down.
 */
import type { Readable } from 'node:stream'
import type Docker from 'dockerode'
import { type ErrorCode, FndError } from '../../../base/errors.ts'
import type { AuthConfig } from '../../../model/images/registry-auth.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { isPodman, plainText } from './inspect.ts'
import {
  MessageLines,
  type Progress,
  PullProgress,
  progressText,
  pullErrorOf,
} from './pull-progress.ts'

export interface PullRequest {
  /** Full name. */
  readonly name: string
  /** The image as the function names it, for messages. */
  readonly displayName: string
  readonly auth: AuthConfig | undefined
}

export interface PullStatus extends Progress {
  readonly image: string
  readonly startedMs: number
}

interface RunningPull {
  readonly promise: Promise<void>
  readonly status: () => PullStatus
}

export interface PullsOptions {
  readonly engine: Engine
  readonly timeoutMs: number
  readonly nowMs: () => number
}

/** How long to wait for the daemon's response to an abort. */
const abortSlackMs = 5000

export class Pulls {
  readonly #options: PullsOptions
  readonly #running = new Map<string, RunningPull>()
  readonly #closing = new AbortController()
  total = 0
  failed = 0

  constructor(options: PullsOptions) {
    this.#options = options
  }

  get running(): readonly PullStatus[] {
    return [...this.#running.values()].map(one => one.status())
  }

  /**
   * Joins the pull of `key`, or begins it. `wrap` runs the pull, and may do work before and after
   * it on behalf of all waiters.
   */
  async join(
    key: string,
    request: PullRequest,
    wrap: (pull: () => Promise<void>) => Promise<void>,
  ): Promise<void> {
    let running = this.#running.get(key)
    if (running === undefined) {
      const progress = new PullProgress()
      const startedMs = this.#options.nowMs()
      this.total += 1
      const promise = wrap(() => this.#pull(request, progress))
        .catch(cause => {
          this.failed += 1
          throw cause
        })
        .finally(() => this.#running.delete(key))
      const status = () => ({ image: request.displayName, startedMs, ...progress.now })
      running = { promise, status }
      this.#running.set(key, running)
    }
    return running.promise
  }

  /** Aborts all pulls; their waiters get `shutting-down`. */
  async close(): Promise<void> {
    this.#closing.abort()
    await Promise.allSettled([...this.#running.values()].map(one => one.promise))
  }

  async #pull(request: PullRequest, progress: PullProgress): Promise<void> {
    const { engine, timeoutMs } = this.#options
    const deadline = new AbortController()
    const timer = setTimeout(() => deadline.abort(), timeoutMs)
    const signal = AbortSignal.any([deadline.signal, this.#closing.signal])
    const abortError = () =>
      this.#closing.signal.aborted
        ? new FndError('shutting-down')
        : new FndError('pull-timeout', { detail: progressText(progress.now) })
    const options = { abortSignal: signal, ...(request.auth ? { authconfig: request.auth } : {}) }
    try {
      if (signal.aborted) throw abortError()
      const send = <T>(wrap: (docker: Docker) => Promise<T>): Promise<T> =>
        engine.request(
          // Mapped here, so that fnd's own abort is not mistaken for an unreachable daemon.
          docker =>
            wrap(docker).catch(cause => {
              throw signal.aborted ? abortError() : cause
            }),
          timeoutMs + abortSlackMs,
        )
      // dockerd skips the registry for a digest that it has, so a pull would not check credentials.
      // podman always contacts the registry, and lacks this endpoint.
      if (request.name.includes('@') && !(await isPodman(engine)))
        await send(docker => fetchManifest(docker, request.name, options))
      const stream = await send(docker => docker.pull(request.name, options))
      await follow(stream as Readable, progress, signal, abortError)
    } catch (cause) {
      throw cause instanceof DockerError ? toPullError(request.displayName, cause) : cause
    } finally {
      clearTimeout(timer)
    }
  }
}

/** Makes the daemon fetch the manifest from the registry, which checks the credentials. */
function fetchManifest(docker: Docker, name: string, options: object): Promise<void> {
  return new Promise((resolve, reject) => {
    const request = {
      ...options,
      path: `/distribution/${name}/json`,
      method: 'GET',
      statusCodes: { 200: true },
    }
    // The library's own method for this cannot be aborted.
    docker.modem.dial(request, (cause: Error | null) => (cause ? reject(cause) : resolve()))
  })
}

/** Reads the daemon's messages until the pull completes or fails. */
function follow(
  stream: Readable,
  progress: PullProgress,
  signal: AbortSignal,
  abortError: () => FndError,
): Promise<void> {
  const done = Promise.withResolvers<void>()
  const onAbort = () => {
    done.reject(abortError())
    stream.destroy()
  }
  const lines = new MessageLines()
  let failure: DockerError | undefined
  stream.on('data', (chunk: Uint8Array) => {
    for (const message of lines.push(chunk)) {
      progress.update(message)
      const errorText = pullErrorOf(message)
      if (errorText !== undefined) failure = new DockerError(500, errorText)
    }
  })
  stream.on('end', () => (failure === undefined ? done.resolve() : done.reject(failure)))
  stream.on('error', (cause: Error) => {
    const detail = `the connection was lost during a pull: ${cause.message}`
    done.reject(signal.aborted ? abortError() : new FndError('docker-unavailable', { detail }))
  })
  stream.on('close', () => {
    const detail = 'the connection was lost during a pull'
    done.reject(new FndError('docker-unavailable', { detail }))
  })
  if (signal.aborted) onAbort()
  else signal.addEventListener('abort', onAbort)
  return done.promise.finally(() => signal.removeEventListener('abort', onAbort))
}

/**
 * Infers the registry's status from the text. An error that comes after the response head has none,
 * and Docker's classic image store reports most refusals with 500.
 */
function statusOf(text: string): number {
  if (/toomanyrequests|too many requests/i.test(text)) return 429
  if (/not found|manifest unknown|does not exist/i.test(text)) return 404
  // The daemon's own "permission denied" is no refusal by the registry.
  return /\bunauthorized\b|(?:^|: )denied\b|no basic auth|403 Forbidden/i.test(text) ? 401 : 500
}

const codeByStatus: Readonly<Record<number, ErrorCode>> = {
  400: 'image-invalid',
  401: 'image-denied',
  403: 'image-denied',
  404: 'image-not-found',
  429: 'pulls-limited',
}

function toPullError(displayName: string, { statusCode, message }: DockerError): FndError {
  const status = statusCode === 500 ? statusOf(message) : statusCode
  return new FndError(codeByStatus[status] ?? 'pull-failed', {
    detail: `'${displayName}': ${plainText(message)}`,
  })
}
