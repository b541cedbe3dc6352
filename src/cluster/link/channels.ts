/**
 * Connections that carry Redis batches to the leader and answers back, so that heartbeats and calls
 * wait for neither. Messages arrive in order, until the connection closes for good.
 */
import type { NodeId } from '../../raft/core/types.ts'
import { dial, type LocalNode } from './connection.ts'
import { frameHeadBytes, frameKinds, writeFrameHeader } from './frames.ts'
import type { Link } from './transport.ts'

/** One direction of a connection. A message has one character for each byte (Latin-1). */
export interface ByteChannel {
  send(message: string): void
  close(): void
}

/** The limits of requests and replies keep messages far below this. */
const frameBytesMax = 1024 ** 3
/** A longer message is copied and written over several turns of the event loop. */
const pieceBytes = 512 * 1024
const aliveMs = 500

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
    const waiting: string[] = []
    let open: ByteChannel | undefined
    let isClosed = false
    const onReady = (link: Link) => {
      if (isClosed) return link.destroy()
      const sender = new Sender(link)
      open = sender
      this.#attach(link, nodeId, sender, back)
      // A part of a long message shows that the leader is alive, as the response to a ping does.
      // The first chunk is the handshake, which also succeeds with a node that then refuses.
      let chunks = 0
      link.end.chunkRead = () => {
        if (++chunks > 1) back.send('')
      }
      for (const message of waiting.splice(0)) open.send(message)
    }
    const address = this.#addressOf(nodeId) ?? ''
    void dial(this.#self, { address, nodeId, purpose: 'redis', onReady }).then(({ ok }) => {
      if (!ok) back.close()
    })
    return {
      send: message => {
        if (open === undefined) waiting.push(message)
        else open.send(message)
      },
      close: () => {
        isClosed = true
        open?.close()
      },
    }
  }

  serve(link: Link, from: NodeId): void {
    if (this.accept === undefined) return link.destroy()
    const sender = new Sender(link)
    this.#attach(link, from, sender, this.accept(sender))
    // The node's pings wait behind a long message, and it would take the leader for dead.
    let respondedMs = 0
    link.end.chunkRead = () => {
      if (link.reader.partialBytes < pieceBytes || performance.now() - respondedMs < aliveMs) return
      respondedMs = performance.now()
      sender.send('')
    }
  }

  /** Closes the connections to and from a peer. */
  drop(nodeId: NodeId): void {
    for (const [link, peer] of [...this.#links]) if (peer === nodeId) link.destroy()
  }

  #attach(link: Link, peer: NodeId, sender: Sender, receiver: ByteChannel): void {
    this.#links.set(link, peer)
    link.reader.sizeMax = frameBytesMax
    link.end = {
      frame: (kind, payload) =>
        kind === frameKinds.messages
          ? receiver.send(payload.toString('latin1'))
          : link.reject('an unexpected frame'),
      drained: () => sender.writeNext(),
      closed: () => {
        this.#links.delete(link)
        receiver.close()
      },
    }
  }
}

class Sender implements ByteChannel {
  readonly #link: Link
  readonly #unsent: string[] = []
  /** The bytes of the first unsent message that have been written. */
  #offset = 0
  #isScheduled = false

  constructor(link: Link) {
    this.#link = link
  }

  send(message: string): void {
    if (!this.#link.isOpen) return
    this.#unsent.push(message)
    if (this.#unsent.length === 1) this.writeNext()
  }

  close(): void {
    this.#link.destroy()
  }

  writeNext(): void {
    const link = this.#link
    for (let bytes = 0; this.#unsent.length > 0 && link.isOpen && link.pendingBytes === 0;) {
      if (bytes >= pieceBytes) return this.#writeSoon()
      const piece = this.#takePiece()
      bytes += piece.length
      link.write(piece)
    }
  }

  #takePiece(): Buffer {
    const message = this.#unsent[0] ?? ''
    const headBytes = this.#offset === 0 ? frameHeadBytes : 0
    const text = message.slice(this.#offset, this.#offset + pieceBytes)
    const piece = Buffer.allocUnsafeSlow(headBytes + text.length)
    if (headBytes > 0) writeFrameHeader(piece, frameKinds.messages, message.length)
    piece.write(text, headBytes, 'latin1')
    this.#offset += text.length
    if (this.#offset === message.length) {
      this.#unsent.shift()
      this.#offset = 0
    }
    return piece
  }

  #writeSoon(): void {
    if (this.#isScheduled) return
    this.#link.atEndOfTurn(() => {
      this.#isScheduled = false
      this.writeNext()
    })
    this.#isScheduled = true
  }
}
