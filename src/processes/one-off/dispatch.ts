/** Finds a node for a one-off command, admits it there, and passes its input to that node. */

import { assert, FndError } from '../../base/errors.ts'
import { writeJsonLines } from '../../base/streams/json-lines.ts'
import { sleep } from '../../base/time/wait.ts'
import type { Download } from '../../cluster/link/peer-stream.ts'
import type { Reservation } from '../../exec/memory/node-memory.ts'
import { served, withoutRollout } from '../../model/deploys/rollout.ts'
import { hasVolume } from '../../model/volumes/volume-settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { EnterRequest, ExecEvent, ExecInput, ExecRequest } from '../../wire/exec.ts'
import { findHere, locate, notRunningError, refusalOf } from '../enter/containers.ts'
import {
  checkCommandCount,
  MemoryShortage,
  requireCommandCode,
  reserveForCommand,
} from './admission.ts'
import { type CommandDeps, type CommandPlan, inputWaitMs, OneOffCommand } from './command.ts'
import { launchInside, launchNew } from './launch.ts'
import { enterMethod, execInputMethod, execStartMethod } from './methods.ts'

export interface OneOffDeps extends CommandDeps {
  /** The commands on this node, by id. */
  readonly running: Map<string, OneOffCommand>
  /** Aborted when this node has stopped its commands, and takes no more. */
  readonly closed: AbortSignal
  /** The node that would start an instance of the service for a call. */
  readonly nextNodeOf: (route: FnRoute) => number | undefined
}

type Events = ReadableStream<Uint8Array>

/** Unsent output at which the command's writes block. */
const backlogBytesMax = 256 * 1024
/** How long `fnd enter` waits for a ready container. It then takes one that is not ready. */
const readyWaitMs = 10_000
const readyPollMs = 200

/** Prefers this node, and waits only if none has memory. Rejects with the first refusal. */
export async function start(deps: OneOffDeps, request: ExecRequest): Promise<Events> {
  const { store, peers } = deps.cluster
  const { nodeId } = store.identity
  const route = await prepare(deps, request.fnId)
  const fitting = await deps.queries.nodesFor(deps.exec.invocations.specOf(route))
  const connected = peers.states().filter(({ isConnected }) => isConnected)
  const nodes = fitting ?? [nodeId, ...connected.map(({ id }) => id)]
  let refusal: FndError | undefined
  const eligible = hasVolume(route) ? [await deps.exec.volumes.requireHome(route)] : nodes
  const tries = [false, true].flatMap(mayWait => eligible.map(node => ({ node, mayWait })))
  for (const { node, mayWait } of tries) {
    try {
      if (node === nodeId) return await startHere(deps, { ...request, mayWait })
      return eventsOf(await execStartMethod.open(peers, node, { ...request, mayWait }))
    } catch (error) {
      // After a lost response the command may have started, and must not run twice.
      if (!(error instanceof FndError) || error.code === 'peer-outcome-unknown') throw error
      refusal ??= error
    }
  }
  throw refusal
}

/** Runs the command on the node that has the container. */
export async function enter(deps: OneOffDeps, request: EnterRequest): Promise<Events> {
  const { peers, nodeId, clock } = deps.cluster
  const { fnId } = request
  const untilMs = clock.monotonicMs() + readyWaitMs
  for (let startsOn: number | undefined; ; await sleep(clock, readyPollMs)) {
    const route = await enterableRoute(deps, fnId)
    const { best, missing } = await locate(deps, { fnId, startsOn })
    const isLate = clock.monotonicMs() >= untilMs
    if (best === undefined && isLate) throw notRunningError(route, missing)
    startsOn = best === undefined ? deps.nextNodeOf(route) : undefined
    if (best === undefined || !(best.isReady || isLate)) continue
    try {
      if (best.node === nodeId) return await enterHere(deps, request)
      return eventsOf(await enterMethod.open(peers, best.node, request))
    } catch (error) {
      // The container has stopped meanwhile, and its successor may be about to start.
      if (isLate || !(error instanceof FndError) || error.code !== 'enter-not-running') throw error
    }
  }
}

export async function enterHere(deps: OneOffDeps, request: EnterRequest): Promise<Events> {
  const route = await enterableRoute(deps, request.fnId)
  const best = await findHere(deps, route)
  if (best === undefined) throw notRunningError(route)
  if (deps.closed.aborted) throw new FndError('exec-no-room', { detail: 'the node is stopping' })
  const tooMany = checkCommandCount(route, runningRoutes(deps))
  if (tooMany !== undefined) throw tooMany
  return run(deps, route, { launch: launchInside(deps, best.found, request) })
}

async function enterableRoute(deps: OneOffDeps, fnId: string): Promise<FnRoute> {
  const route = await latestRoute(deps, fnId)
  const refusal = refusalOf(route)
  if (refusal !== undefined) throw refusal
  return route
}

function eventsOf({ body }: Download): Events {
  assert(body instanceof ReadableStream, 'peers that run commands send streams')
  return body
}

export function downloadOf(events: Events): Download {
  const reader = events.getReader()
  // The stream's own iterator would cancel it only after the next output.
  const iterator = {
    next: () => reader.read(),
    return: () => reader.cancel().then(() => reader.read()),
  } as AsyncIterator<Uint8Array>
  return { head: {}, body: { [Symbol.asyncIterator]: () => iterator } }
}

export async function startHere(deps: OneOffDeps, request: ExecRequest): Promise<Events> {
  const { fnId } = request
  const route = await prepare(deps, fnId)
  const reservation = admit(deps, route, request.mayWait === true)
  return run(deps, route, {
    launch: launchNew(deps, route, request, reservation),
    canEnter: async () =>
      refusalOf(route) === undefined && (await locate(deps, { fnId })).best !== undefined,
  })
}

function run(deps: OneOffDeps, route: FnRoute, plan: CommandPlan): Events {
  const id = `${deps.cluster.store.identity.nodeId}-${crypto.randomUUID()}`
  return writeJsonLines<ExecEvent>(async writer => {
    const command = new OneOffCommand(deps, route, writer)
    deps.running.set(id, command)
    await command.run(id, plan)
    deps.running.delete(id)
  }, backlogBytesMax)
}

function runningRoutes({ running }: OneOffDeps): FnRoute[] {
  return Array.from(running.values(), one => one.route)
}

export async function send(
  { cluster, running }: OneOffDeps,
  fnId: string,
  id: string,
  input: ExecInput,
): Promise<number> {
  const node = Number.parseInt(id, 10)
  if (cluster.peers.states().some(peer => peer.id === node)) {
    const request = { head: { fnId, id }, body: input }
    return execInputMethod.call(cluster.peers, node, request, 2 * inputWaitMs)
  }
  const command = running.get(id)
  if (command?.route.fn.id !== fnId) throw new FndError('exec-not-found')
  return command.receive(input)
}

async function latestRoute({ cluster }: OneOffDeps, fnId: string): Promise<FnRoute> {
  await cluster.readBarrier.linearize()
  const found = cluster.store.routes.fnById(fnId)
  if (found === undefined) throw new FndError('fn-not-found')
  return found
}

/** Returns the function with its latest config, once its code is on this node. */
async function prepare(deps: OneOffDeps, fnId: string): Promise<FnRoute> {
  const found = await latestRoute(deps, fnId)
  // Only the version that serves may use a volume.
  const route = hasVolume(found) ? served(found) : withoutRollout(found)
  await requireCommandCode(deps.cluster, route)
  return route
}

/** Undefined if the command has to wait for the node's memory. */
function admit(deps: OneOffDeps, route: FnRoute, mayWait: boolean): Reservation | undefined {
  if (deps.isDraining())
    throw new FndError('exec-no-room', { detail: 'the node is drained or stopping' })
  const result = reserveForCommand(deps.exec, route, runningRoutes(deps))
  if (!(result instanceof FndError)) return result
  if (mayWait && result instanceof MemoryShortage) return undefined
  throw result
}
