/** Chooses the health command of a service, and runs it in a container. */
import type { Duplex } from 'node:stream'
import { systemClock } from '../../base/time/clock.ts'
import { withTimeout } from '../../base/time/wait.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import type { ServiceSettings } from '../../model/settings/settings.ts'
import type { Container } from '../docker/container/container.ts'
import { signalFromHost } from '../docker/container/signals.ts'
import { DockerError, type Engine } from '../docker/daemon/engine.ts'
import { waitForExecPid } from '../docker/daemon/exec.ts'
import { isOperational } from '../docker/daemon/failures.ts'
import { Frames } from '../docker/daemon/frames.ts'
import type { FoundImage } from '../docker/images/inspect.ts'
import type { HealthCheck, HealthResult } from './health.ts'
import { runsOwnProgram } from './settled.ts'

const outputLengthMax = 2000
/** A daemon that takes longer for one request may also have delayed the command. */
const slowDaemonMs = 1000
/** The daemon may report the exit only a moment after the stream has closed. */
const exitPollMs = 20
const notRunningStatus = 409

export function healthCheckOf(
  service: ServiceSettings,
  image: Pick<FoundImage, 'healthCheck' | 'cmd' | 'entrypoint'>,
): HealthCheck | undefined {
  const isOwn = service.healthCommand !== undefined
  const inherited = !isOwn && service.opensAnyPort ? image.healthCheck : undefined
  const command = service.healthCommand ?? inherited?.command ?? []
  if (command.length === 0) return undefined
  const numberOf = (key: 'healthIntervalS' | 'healthTimeoutS' | 'healthRetries'): number =>
    service[key] ?? (inherited?.[key] || functionSettings.service[key].default)
  return {
    name: isOwn ? 'its health command' : "its image's HEALTHCHECK",
    command,
    intervalMs: numberOf('healthIntervalS') * 1000,
    timeoutMs: numberOf('healthTimeoutS') * 1000,
    retries: numberOf('healthRetries'),
    isOptional: !isOwn && !runsOwnProgram(service, image),
  }
}

interface Run {
  readonly engine: Engine
  readonly container: Container
  readonly command: readonly string[]
  readonly timeoutMs: number
  readonly signal: AbortSignal
}

/** Rejects only for bugs. */
export async function runHealthCommand(run: Run): Promise<HealthResult> {
  const { container } = run
  const { longPauses } = container.freezer
  const isUndisturbed = (): boolean =>
    container.isActive && container.freezer.longPauses === longPauses && !container.isLeftRunning
  const frozen = unknown('the container was frozen')
  if (!isUndisturbed()) return frozen
  const result = await execute(run).catch((cause): HealthResult => {
    if (!isOperational(cause)) throw cause
    if (!(cause instanceof DockerError)) return unknown('the Docker daemon did not respond')
    if (cause.statusCode === notRunningStatus) return frozen
    // The fault may be the daemon's, which could then not create a replacement either.
    return { kind: 'unknown', reason: 'it could not be started', output: cause.message }
  })
  return result.kind === 'passed' || isUndisturbed() ? result : frozen
}

/** Resolves when the command's process exists. The daemon responds to the start before that. */
async function spawn({ engine, container, command, timeoutMs, signal }: Run) {
  const options = { Cmd: [...command], AttachStdout: true, AttachStderr: true }
  const { id } = await engine.request(docker => docker.getContainer(container.id).exec(options))
  const stream = await engine.request(docker => docker.getExec(id).start({ hijack: true }))
  const reading = readOutput(stream, timeoutMs, signal)
  await waitForExecPid(engine, id, () => stream.destroyed)
  return { id, reading }
}

async function execute(run: Run): Promise<HealthResult> {
  const { engine, container, timeoutMs, signal } = run
  const { id, reading } = await container.freezer.lock.run(() => spawn(run))
  const deadlineMs = performance.now() + timeoutMs
  const output = await reading
  for (; !signal.aborted; await Bun.sleep(exitPollMs)) {
    const askedMs = performance.now()
    const { Running, ExitCode, Pid } = await engine.request(docker => docker.getExec(id).inspect())
    if (!Running && ExitCode !== null)
      return { kind: ExitCode === 0 ? 'passed' : 'failed', reason: `exit code ${ExitCode}`, output }
    if (askedMs < deadlineMs) continue
    // The daemon cannot kill an exec. Without root, the command stays until the container exits.
    if (Pid > 0) signalFromHost({ id: container.id, pid: Pid }, 'SIGKILL')
    if (!Pid || performance.now() - askedMs > slowDaemonMs)
      return unknown('the Docker daemon was too slow')
    return { kind: 'silent', reason: `no result after ${Math.round(timeoutMs / 1000)} s`, output }
  }
  return unknown('it was cancelled')
}

async function readOutput(stream: Duplex, timeoutMs: number, signal: AbortSignal): Promise<string> {
  const frames = new Frames()
  const decoder = new TextDecoder()
  let output = ''
  stream.on('data', (chunk: Buffer) =>
    frames.push(chunk, (_, piece) => {
      output = (output + decoder.decode(piece, { stream: true })).slice(-outputLengthMax)
    }),
  )
  const { promise, resolve } = Promise.withResolvers<unknown>()
  for (const event of ['end', 'close', 'error']) stream.on(event, resolve)
  signal.addEventListener('abort', resolve)
  if (!signal.aborted && !stream.destroyed) await withTimeout(systemClock, promise, timeoutMs)
  signal.removeEventListener('abort', resolve)
  stream.destroy()
  return output.trim()
}

function unknown(reason: string): HealthResult {
  return { kind: 'unknown', reason, output: '' }
}
