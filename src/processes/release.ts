/** Runs the release commands and jobs of a deploy. */

import { FndError } from '../base/errors.ts'
import * as is from '../base/shape.ts'
import {
  type LineWriter,
  readJsonLines,
  withSignal,
  writeJsonLines,
} from '../base/streams/json-lines.ts'
import { systemClock } from '../base/time/clock.ts'
import { abortOf, pollUntil, withTimeout } from '../base/time/wait.ts'
import type { Download } from '../cluster/link/peer-stream.ts'
import { exitText } from '../exec/driver.ts'
import type { VolumeMount } from '../exec/files/volume.ts'
import type { ReleaseRoute } from '../exec/parts.ts'
import type { OutputReceiver } from '../exec/process/child.ts'
import type { ServiceProcess } from '../exec/service/service-process.ts'
import { waitToReplace } from '../exec/start/memory-wait.ts'
import { commandWaitText } from '../model/deploys/rollout-text.ts'
import { imageServiceOf, runsOnce } from '../model/images/service.ts'
import { functionSettings } from '../model/settings/function-settings.ts'
import { defaultsOf, readSettings } from '../model/settings/setting.ts'
import { fnSettings, stopTimeoutMsOf } from '../model/settings/settings.ts'
import { hasVolume } from '../model/volumes/volume-settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { ReleaseEvent } from '../wire/deploys.ts'
import { holdMs, moveWaitMsMax } from './moves/command-gate.ts'
import { runReleaseMethod } from './release-method.ts'
import type { RunningReleases } from './running-releases.ts'
import type { ProcessesDeps, ReleasePlan, RunReleases } from './types.ts'

interface RunDeps extends ProcessesDeps {
  readonly runningReleases: RunningReleases
}

type Writer = LineWriter<ReleaseEvent>
type Failure = Pick<Extract<ReleaseEvent, { event: 'failed' }>, 'message' | 'cause'>

const retryMs = 200
const interrupted: Failure = { message: 'its deploy was interrupted', cause: 'aborted' }
const aborted: Failure = { message: 'it was stopped with fnd abort', cause: 'aborted' }

const isRunEvent = is.union(
  is.object({ event: is.literal('output'), text: is.text }),
  is.object({ event: is.literal('failed'), message: is.text, cause: is.optional(is.text) }),
  is.object({ event: is.literal('done') }),
)

export async function runReleases(
  deps: RunDeps,
  { app, fns, renamed = [] }: ReleasePlan,
  writer: Writer,
): ReturnType<RunReleases> {
  for (const fn of fns) {
    try {
      const command = await commandOf(deps, fn)
      await waitForMove(deps, app.name, writer)
      if (writer.signal.aborted) return { event: 'failed', fn: fn.name, ...interrupted }
      if (command === undefined) continue
      using _ = deps.commandGate.add({ app: app.name, fn: fn.name })
      writer.write({ event: 'started', fn: fn.name, command })
      const formerNames = renamed.flatMap(([former, { id }]) => (id === fn.id ? former.name : []))
      const failure = await runAnywhere(deps, { app, fn, formerNames }, writer)
      if (failure !== undefined) return { event: 'failed', fn: fn.name, ...failure }
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      return { event: 'failed', fn: fn.name, message: error.message }
    }
  }
  return { event: 'done' }
}

async function waitForMove({ commandGate }: RunDeps, app: string, writer: Writer): Promise<void> {
  const isOver = (): boolean => writer.signal.aborted || !commandGate.isClosed(app, 'release')
  // The hold of a quick move outlasts it, and a move that is over must not be announced.
  await pollUntil(systemClock, isOver, { pollMs: retryMs, timeoutMs: holdMs + retryMs })
  if (isOver()) return
  writer.write({ event: 'output', text: 'fnd: waiting for a move or a drain of this app\n' })
  await pollUntil(systemClock, isOver, { pollMs: retryMs, timeoutMs: moveWaitMsMax })
}

/** A service with `run-once` is a release command and nothing else. */
async function commandOf({ cluster }: RunDeps, fn: FnRoute['fn']): Promise<string | undefined> {
  if (runsOnce(fn)) return readSettings(functionSettings.service, fn.annotations).commands?.web
  const manifest =
    imageServiceOf(fn) ??
    (await cluster.replicator.ensure(fn.image.slice('bundle:'.length))).manifest
  return manifest.kind === 'service' ? manifest.processes.release : undefined
}

/** Uses another node only if this one lacks the runtime or the volume. Returns why it failed. */
async function runAnywhere(
  deps: RunDeps,
  route: ReleaseRoute,
  writer: Writer,
): Promise<Failure | undefined> {
  const { store, peers } = deps.cluster
  const [fitting] = (await deps.queries.nodesFor(deps.exec.specs.of(route))) ?? []
  const node = hasVolume(route) ? await deps.exec.volumes.requireHome(route) : fitting
  if (node === undefined || node === store.identity.nodeId) return runHere(deps, route, writer)
  const { body } = await runReleaseMethod.open(peers, node, route)
  for await (const line of readJsonLines(body)) {
    // A later release may send further kinds of event.
    if (!isRunEvent(line)) continue
    if (line.event === 'done') return undefined
    if (line.event === 'failed') return line
    if (!writer.isBacklogged) writer.write(line)
  }
  return { message: `node ${node} was lost while it ran the command` }
}

/** The peer handler behind `runAnywhere`. */
export function serveRelease(deps: RunDeps, route: ReleaseRoute): Download {
  const body = writeJsonLines<ReleaseEvent>(async writer => {
    using _ = deps.commandGate.add({ app: route.app.name, fn: route.fn.name })
    const failure = await runHere(deps, route, writer)
    writer.write(failure === undefined ? { event: 'done' } : { event: 'failed', ...failure })
  })
  return { head: {}, body }
}

async function runHere(
  deps: RunDeps,
  route: ReleaseRoute,
  writer: Writer,
): Promise<Failure | undefined> {
  using release = deps.runningReleases.add(route, writer.signal)
  const { signal } = release
  // A client that goes away cancels the waits, but not the command: half a migration is worse.
  const waiting = AbortSignal.any([signal, writer.signal])
  using _held = hasVolume(route)
    ? await waitForScheduled(deps, route, withSignal(writer, waiting))
    : undefined
  if (signal.aborted) return aborted
  release.markBegun()
  if (writer.signal.aborted) return interrupted
  if (deps.runningReleases.isClosed)
    return { message: 'its node is stopping; deploy again when it is back' }
  const { exec } = deps
  const spec = exec.specs.of(route)
  const memoryWait = {
    timeoutMs: releaseTimeoutSOf(route) * 1000,
    onWait: (text: string) => writer.write({ event: 'output', text }),
  }
  const run = async (mount?: VolumeMount) => {
    const process = await exec.starter.startCommand(
      {
        spec,
        purpose: 'release',
        process: 'release',
        id: exec.newId(),
        signal: waiting,
        memoryWait,
        mount,
      },
      { onOutput: outputTo(writer) },
    )
    return supervise(process, route, signal)
  }
  try {
    if (!hasVolume(route)) return await run()
    const { memory } = exec.runner
    await waitToReplace({ ...memoryWait, memory, spec, type: 'release', signal: waiting })
    return signal.aborted ? aborted : await exec.volumes.alone(route, run)
  } catch (error) {
    if (!(error instanceof FndError)) throw error
    if (signal.aborted) return aborted
    const message = error.code.startsWith('volume-')
      ? error.message
      : (error.detail ?? error.message)
    return { message, ...(error.code === 'exec-no-room' && { cause: 'node-memory' }) }
  }
}

/** Taking the volume would stop a scheduled command. None starts until the result is disposed. */
async function waitForScheduled({ scheduled }: RunDeps, { fn }: FnRoute, writer: Writer) {
  const held = scheduled?.holdBack(fn.id)
  const callId = scheduled?.callOf(fn.id)
  if (callId === undefined) return held
  writer.write({ event: 'output', text: `fnd: ${commandWaitText(callId)}\n` })
  const isOver = () => writer.signal.aborted || scheduled?.callOf(fn.id) === undefined
  // Each command has a timeout of its own.
  await pollUntil(systemClock, isOver, { pollMs: retryMs })
  return held
}

function releaseTimeoutSOf({ fn }: FnRoute): number {
  const section = functionSettings.processes
  return { ...defaultsOf(section), ...readSettings(section, fn.annotations) }.releaseTimeoutS
}

function outputTo(writer: Writer): OutputReceiver {
  const decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() }
  return (stream, chunk) => {
    const text = decoders[stream].decode(chunk, { stream: true })
    if (!writer.isBacklogged) writer.write({ event: 'output', text })
  }
}

/** Waits for the command to exit, and stops it at its timeout or on `signal`. */
async function supervise(
  process: ServiceProcess,
  route: FnRoute,
  signal: AbortSignal,
): Promise<Failure | undefined> {
  const releaseTimeoutS = releaseTimeoutSOf(route)
  const ended = Promise.race([process.exited, abortOf(signal)])
  const exit = await withTimeout(systemClock, ended, releaseTimeoutS * 1000)
  if (exit?.nodeMemory !== undefined) return { message: exit.nodeMemory }
  if (hasVolume(route) && exit?.signal === 'SIGKILL' && !exit.outOfMemory)
    return { message: 'it was killed; check with fnd volumes whether its volume is full' }
  if (exit?.code === 0) return undefined
  if (exit?.outOfMemory) return { message: exitText(exit), cause: 'out-of-memory' }
  if (exit) return { message: exitText(exit), ...(runsOnce(route.fn) && { cause: 'exit' }) }
  await process.stop(stopTimeoutMsOf(fnSettings(route.fn.annotations)))
  if (signal.aborted) return aborted
  return { message: `it ran for more than ${releaseTimeoutS} s; raise --release-timeout` }
}
