/** `refused` means that nothing listens at the server's UDP port. */
export type Failure = 'reset' | 'refused'

/** One of the two sides that a node joins for a connection: a socket, or a stream to a peer. */
export interface Side {
  /** Set while a datagram should be dropped instead of written. */
  readonly isCongested?: boolean
  /** Makes what this side cannot send at once draw on the app's share of the buffers. */
  chargeTo?(appId: string): void
  /** Begins to pass what this side receives to `other`. */
  attach(other: Side): void
  /** Copies what it cannot send at once, and pauses the other side while that is too much. */
  write(bytes: Buffer): void
  /** Half-closes: ends the output after the unsent bytes. This side still receives. */
  end(): void
  /** The other side has closed in order. Sends what is unsent, and closes. */
  close(): void
  /** The other side has failed. Sends what is unsent and an earlier `end`, and then resets. */
  abort(failure: Failure): void
  pause(): void
  resume(): void
}

export function joinSides(client: Side, server: Side): void {
  // A client is checked for having left before it is sent a server's greeting.
  client.attach(server)
  server.attach(client)
}
