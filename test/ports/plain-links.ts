import type { UseLink } from '../../src/cluster/link/port-links.ts'
import { Link } from '../../src/cluster/link/transport.ts'
import type { RelayDeps } from '../../src/ports/relay.ts'

function linkHandlers(use: UseLink): Bun.SocketHandler<Link> {
  return {
    open(socket) {
      socket.data = new Link(socket, { frame: () => undefined, closed: () => undefined })
      use(socket.data, () => undefined)
    },
    data: (socket, bytes) => socket.data.onData(bytes),
    drain: socket => socket.data.onDrain(),
    close: socket => socket.data.onClose(undefined),
  }
}

/** Links without TLS, on which one relay plays both nodes. */
export function openPlainLinks(): RelayDeps['links'] & Disposable {
  const hostname = '127.0.0.1'
  const socket = linkHandlers((link, onClosed) => links.accept?.(link, onClosed))
  const peer = Bun.listen({ hostname, port: 0, socket })
  const links: RelayDeps['links'] & Disposable = {
    accept: undefined,
    connect: async (_, use) =>
      void (await Bun.connect({ hostname, port: peer.port, socket: linkHandlers(use) })),
    [Symbol.dispose]: () => peer.stop(true),
  }
  return links
}
