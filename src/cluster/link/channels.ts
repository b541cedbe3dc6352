/**
 * Connections that carry Redis batches to the leader and answers back, so that heartbeats and calls
 * wait for neither. Messages arrive in order, until the connection closes for good.
 */
import type { NodeId } from '../../raft/core/types.ts'
import { dial, type LocalNode } from './connection.ts'
import { frameKinds, makeFrame } from './frames.ts'
import type { Link } from './transport.ts'

/** One direction of a connection. */
export interface ByteChannel {
  send(message: Uint8Array): void
  close(): void
}

/** The limits of requests and replies keep messages far below this. */
const frameBytesMax = 1024 ** 3

export class Channels {
  /** Serves an inbound connection: takes its sending end, and returns the receiving end. */
  accept: ((back: ByteChannel) => ByteChannel) | undefined
  readonly #self: LocalNode
  readonly #addressOf: (nodeId: NodeId) => string | undefined
  readonly #links = new Map<Link, NodeId>()

  constructor(self: LocalNode, addressOf: (nodeId: NodeId) => string | undefined) {
    this.#self = self
    this.#addressOf = addressOf
  }

  /** Messages wait until the connection is open. If it fails, `back` is closed in a later turn. */
  connect(nodeId: NodeId, back: ByteChannel): ByteChannel {
    const waiting: Uint8Array[] = []
    let open: ByteChannel | undefined
    let isClosed = false
    const onReady = (link: Link) => {
      if (isClosed) return link.destroy()
      open = senderOf(link)
      this.#attach(link, nodeId, back)
      for (const message of waiting.splice(0)) open.send(message)
    }
    const address = this.#addressOf(nodeId) ?? ''
    void dial(this.#self, { address, nodeId, purpose: 'redis', onReady }).then(({ ok }) => {
      if (!ok) back.close()
    })
    return {
      send: message => (open === undefined ? void waiting.push(message) : open.send(message)),
      close: () => {
        isClosed = true
        open?.close()
      },
    }
  }

  serve(link: Link, from: NodeId): void {
    if (this.accept === undefined) link.destroy()
    else this.#attach(link, from, this.accept(senderOf(link)))
  }

  /** Closes the connections to and from a peer. */
  drop(nodeId: NodeId): void {
    for (const [link, peer] of [...this.#links]) if (peer === nodeId) link.destroy()
  }

  #attach(link: Link, peer: NodeId, receiver: ByteChannel): void {
    this.#links.set(link, peer)
    link.reader.sizeMax = frameBytesMax
    link.end = {
      frame: (kind, payload) =>
        kind === frameKinds.messages ? receiver.send(payload) : link.reject('an unexpected frame'),
      closed: () => {
        this.#links.delete(link)
        receiver.close()
      },
    }
  }
}

function senderOf(link: Link): ByteChannel {
  return {
    send: message => void link.write(makeFrame(frameKinds.messages, message)),
    close: () => link.destroy(),
  }
}
