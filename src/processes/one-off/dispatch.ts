/** Finds a node for a one-off command, admits it there, and passes its input to that node. */

import { assert, FndError } from '../../base/errors.ts'
import { writeJsonLines } from '../../base/streams/json-lines.ts'
import type { Download } from '../../cluster/link/peer-stream.ts'
import type { Reservation } from '../../exec/memory/node-memory.ts'
import { served, withoutRollout } from '../../model/deploys/rollout.ts'
import { hasVolume } from '../../model/volume-settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { ExecEvent, ExecInput, ExecRequest } from '../../wire/exec.ts'
import { MemoryShortage, requireCommandCode, reserveForCommand } from './admission.ts'
import { type CommandDeps, inputWaitMs, OneOffCommand } from './command.ts'
import { execInputMethod, execStartMethod } from './methods.ts'

export interface OneOffDeps extends CommandDeps {
  /** The commands on this node, by id. */
  readonly running: Map<string, OneOffCommand>
}

/** Unsent output at which the command's writes block. */
const backlogBytesMax = 256 * 1024

/** Prefers this node, and waits only if none has memory. Rejects with the first refusal. */
export async function start(
  deps: OneOffDeps,
  request: ExecRequest,
): Promise<ReadableStream<Uint8Array>> {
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
      const { body } = await execStartMethod.open(peers, node, { ...request, mayWait })
      assert(body instanceof ReadableStream, 'peers that run commands send streams')
      return body
    } catch (error) {
      // After a lost response the command may have started, and must not run twice.
      if (!(error instanceof FndError) || error.code === 'peer-outcome-unknown') throw error
      refusal ??= error
    }
  }
  throw refusal
}

export async function servePeer(deps: OneOffDeps, request: ExecRequest): Promise<Download> {
  const reader = (await startHere(deps, request)).getReader()
  // The stream's own iterator would cancel it only after the next output.
  const iterator = {
    next: () => reader.read(),
    return: () => reader.cancel().then(() => reader.read()),
  } as AsyncIterator<Uint8Array>
  return { head: {}, body: { [Symbol.asyncIterator]: () => iterator } }
}

async function startHere(
  deps: OneOffDeps,
  request: ExecRequest,
): Promise<ReadableStream<Uint8Array>> {
  const route = await prepare(deps, request.fnId)
  const reservation = admit(deps, route, request.mayWait === true)
  const id = `${deps.cluster.store.identity.nodeId}-${crypto.randomUUID()}`
  return writeJsonLines<ExecEvent>(async writer => {
    const command = new OneOffCommand(deps, route, writer)
    deps.running.set(id, command)
    await command.run(id, request, reservation)
    deps.running.delete(id)
  }, backlogBytesMax)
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

/** Returns the function with its latest config, once its code is on this node. */
async function prepare({ cluster }: OneOffDeps, fnId: string): Promise<FnRoute> {
  await cluster.readBarrier.linearize()
  const found = cluster.store.routes.fnById(fnId)
  if (found === undefined) throw new FndError('fn-not-found')
  // Only the version that serves may use a volume.
  const route = hasVolume(found) ? served(found) : withoutRollout(found)
  await requireCommandCode(cluster, route)
  return route
}

/** Undefined if the command has to wait for the node's memory. */
function admit(
  { exec, running, isDraining }: OneOffDeps,
  route: FnRoute,
  mayWait: boolean,
): Reservation | undefined {
  if (isDraining())
    throw new FndError('exec-no-room', { detail: 'the node is drained or stopping' })
  const others = Array.from(running.values(), one => one.route)
  const result = reserveForCommand(exec, route, others)
  if (!(result instanceof FndError)) return result
  if (mayWait && result instanceof MemoryShortage) return undefined
  throw result
}
