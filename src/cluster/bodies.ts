/**
 * Long bodies of queued calls across the cluster. A file is on a majority of the voters before the
 * log names it; a node fetches what it lacks, so replaced machines do not thin the copies out.
 */
import { AssertionError, FndError } from '../errors.ts'
import type { ConfState, NodeId } from '../raft/types.ts'
import type { Bodies } from '../store/queue/bodies.ts'
import type { FileRef } from '../store/queue/commands.ts'
import { ReplicationRound } from './bundles/round.ts'
import { bytesOf, hashOf, noting, watched } from './bundles/stream.ts'
import type { PeerHandlers, Peers } from './link/types.ts'

export interface BodyReplicatorParts {
  readonly nodeId: NodeId
  readonly bodies: Bodies
  readonly peers: Peers
  readonly conf: () => ConfState
}

const timing = { quorumMs: 10_000, quorumMsMax: 120_000 }
const retryMs = 250

export class BodyReplicator implements Disposable {
  readonly #parts: BodyReplicatorParts
  readonly #closing = new AbortController()
  readonly handlers: PeerHandlers = {
    calls: {},
    uploads: {
      'body.put': ({ head }, chunks) => this.#receive(hashOf(head), bytesOf(head), chunks),
    },
    downloads: {
      'body.get': async ({ head }) => {
        const { bodies } = this.#parts
        const hash = hashOf(head)
        if (!bodies.keep(hash)) throw new FndError('body-not-found')
        return { head: { bytes: bodies.sizeOf(hash) }, body: bodies.read(hash) }
      },
    },
  }

  constructor(parts: BodyReplicatorParts) {
    this.#parts = parts
  }

  [Symbol.dispose](): void {
    this.#closing.abort()
  }

  /** The caller bounds `chunks`. Rejects with `FndError`, such as `no-quorum`. */
  async put(chunks: AsyncIterable<Uint8Array>, check?: (file: FileRef) => void): Promise<FileRef> {
    const { nodeId, bodies, conf } = this.#parts
    const file = await bodies.put(chunks, Number.POSITIVE_INFINITY, check)
    const round = new ReplicationRound(nodeId, conf(), timing)
    for (const node of round.others) void this.#send(round, node, file)
    await round.settled
    return file
  }

  async read(hash: string): Promise<ReadableStream<Uint8Array>> {
    await this.#ensure(hash)
    return this.#parts.bodies.read(hash)
  }

  /** Fetches those that are not here. Resolves with the reasons why some could not be had. */
  async repair(hashes: Iterable<string>): Promise<readonly FndError[]> {
    const failures: FndError[] = []
    for (const hash of hashes) {
      await this.#ensure(hash).catch(cause => failures.push(operational(cause)))
      await new Promise(resolve => setImmediate(resolve))
      if (this.#closing.signal.aborted) break
    }
    return failures
  }

  /** Rejects with `body-not-found` only when every node says that it does not have it. */
  async #ensure(hash: string): Promise<void> {
    const { bodies, peers } = this.#parts
    if (bodies.sizeOf(hash) !== undefined) return
    let failure = new FndError('body-not-found')
    for (const { id, isConnected } of peers.states()) {
      try {
        if (!isConnected) throw new FndError('node-unreachable')
        const { head, body } = await peers.download(id, 'body.get', { hash })
        await this.#receive(hash, bytesOf(head), body)
        return
      } catch (cause) {
        const { code, message } = operational(cause)
        const detail = `node ${id} may have the body: ${message}`
        if (code !== 'body-not-found') failure = new FndError('peer-unreachable', { detail })
      }
    }
    throw failure
  }

  async #send(round: ReplicationRound, node: NodeId, file: FileRef): Promise<void> {
    const { bodies, peers } = this.#parts
    do {
      try {
        await peers.upload(
          node,
          'body.put',
          file,
          noting(bodies.read(file.hash), () => round.progress()),
        )
        return round.confirm(node)
      } catch (cause) {
        round.refused(node, operational(cause).message)
      }
      await Bun.sleep(retryMs)
    } while (!round.isOver && !this.#closing.signal.aborted)
  }

  #receive(hash: string, bytes: number, chunks: AsyncIterable<Uint8Array>): Promise<FileRef> {
    return this.#parts.bodies
      .put(watched(chunks, timing.quorumMs, this.#closing.signal), bytes, file => {
        if (file.hash !== hash) throw new FndError('bundle-hash-mismatch', { detail: hash })
      })
      .catch(cause => Promise.reject(operational(cause)))
  }
}

/** A disk that refuses a file is this node's trouble, and no bug. */
function operational(cause: unknown): FndError {
  if (cause instanceof AssertionError) throw cause
  if (cause instanceof FndError) return cause
  return new FndError('store-failed', { detail: String(cause), cause })
}
