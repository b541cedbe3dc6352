/** One process's calls and transfers to its peers, over the simulated network. */

import { FndError } from '../../../src/base/errors.ts'
import { callTimeoutMsDefault } from '../../../src/cluster/link/exchanges/calls.ts'
import { decodeFailure, encodeFailure } from '../../../src/cluster/link/failure.ts'
import { PeerHandlerRegistry } from '../../../src/cluster/link/handlers.ts'
import type { PeerStatus } from '../../../src/cluster/link/peers.ts'
import type { PeerHandlers, Peers } from '../../../src/cluster/link/types.ts'
import type { NodeId } from '../../../src/raft/core/types.ts'
import type { Process } from '../clock.ts'
import type { Cluster } from '../cluster.ts'

/** A connection counts as lost after this much silence. */
const silenceMsMax = 2000

export interface PeerWorld {
  readonly cluster: Cluster
  /** The running processes. */
  readonly planes: ReadonlyMap<NodeId, { readonly peers: SimPeers }>
  /** Draws the time that a file takes between two nodes. */
  transferMs(): number
  onResponse(method: string, caller: NodeId, responder: NodeId): void
}

export interface PeerProcess {
  readonly id: NodeId
  readonly process: Process
  readonly commandVersion: number
  readonly isRemoved: (id: NodeId) => boolean
}

export class SimPeers implements Peers {
  readonly handlers = new PeerHandlerRegistry()
  readonly #shared: PeerWorld
  readonly #self: PeerProcess
  readonly #receivedMs = new Map<NodeId, number>()

  constructor(shared: PeerWorld, self: PeerProcess) {
    this.#shared = shared
    this.#self = self
  }

  states(): PeerStatus[] {
    const { id: selfId, isRemoved } = this.#self
    const ids = [...this.#shared.cluster.nodes.keys()]
    return ids.filter(id => id !== selfId && !isRemoved(id)).map(id => this.#stateOf(id))
  }

  readonly call: Peers['call'] = async (to, method, head, options = {}) => {
    const { body = new Uint8Array(), timeoutMs = callTimeoutMsDefault } = options
    const call = { from: this.#self.id, method, head: asSent(head) }
    const response = await this.#exchange(to, method, timeoutMs, ({ calls }) =>
      calls[method]?.(call, body),
    )
    this.#shared.onResponse(method, call.from, to)
    return { head: asSent(response.head), body: response.body ?? new Uint8Array() }
  }

  readonly upload: Peers['upload'] = async (to, method, head, body) => {
    await this.#transfer()
    const call = { from: this.#self.id, method, head }
    return this.#exchange(to, method, silenceMsMax, ({ uploads }) => uploads[method]?.(call, body))
  }

  readonly download: Peers['download'] = async (to, method, head) => {
    const call = { from: this.#self.id, method, head }
    const response = await this.#exchange(to, method, silenceMsMax, ({ downloads }) =>
      downloads[method]?.(call),
    )
    await this.#transfer()
    return response
  }

  #transfer(): Promise<void> {
    return new Promise(resolve => this.#self.process.after(this.#shared.transferMs(), resolve))
  }

  #stateOf(id: NodeId): PeerStatus {
    const {
      cluster: { net },
      planes,
    } = this.#shared
    const peers = planes.get(id)?.peers
    const other = peers === undefined ? undefined : peers.#self
    const nowMs = this.#self.process.monotonicMs()
    const isCut = net.isCut(id, this.#self.id) || net.isCut(this.#self.id, id)
    if (other?.process.isPaused === false && !isCut) this.#receivedMs.set(id, nowMs)
    const lastReceivedMs = this.#receivedMs.get(id)
    return {
      id,
      address: `node-${id}`,
      isConnected: other !== undefined && nowMs - (lastReceivedMs ?? -Infinity) < silenceMsMax,
      lastReceivedMs,
      commandVersion: other?.commandVersion,
      version: undefined,
      rttMs: undefined,
      skewMs: undefined,
      problem: undefined,
      dropped: 0,
    }
  }

  #exchange<T>(
    to: NodeId,
    method: string,
    timeoutMs: number,
    handle: (handlers: PeerHandlers) => Promise<T> | undefined,
  ): Promise<T> {
    const { net, world } = this.#shared.cluster
    const { id, process } = this.#self
    const other = this.#shared.planes.get(to)?.peers
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    if (other === undefined || !this.#stateOf(to).isConnected) {
      process.after(1, () => reject(new FndError('peer-unreachable')))
      return promise
    }
    world.note(`call ${method}`, id, to)
    const cancel = process.after(timeoutMs, () => reject(new FndError('peer-outcome-unknown')))
    const respond = (settle: () => void): void => net.call(to, id, () => process.dispatch(settle))
    const refuse = (error: Error): void => {
      if (!(error instanceof FndError) || error.field === method) world.violation ??= error
      else respond(() => reject(decodeFailure(encodeFailure(error))))
    }
    const serve = (): void => {
      const response = handle(other.handlers) ?? world.fail(`nothing serves ${method}`)
      response.then(value => respond(() => resolve(value)), refuse)
    }
    net.call(id, to, () => other.#self.process.dispatch(serve))
    return promise.finally(cancel)
  }
}

function asSent(head: unknown): unknown {
  return JSON.parse(JSON.stringify(head ?? null))
}
