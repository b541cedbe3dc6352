/** Sets up a listener and a child process that connects to it, to test which are trusted. */

import {
  isTrustedLocalProcess,
  type SocketEndpoints,
} from '../../../src/cluster/join/local-process.ts'
import { until } from '../../until.ts'

/** Starts a listener that records the endpoints of each connection. */
function listen(hostname: string) {
  const seen: SocketEndpoints[] = []
  const listener = Bun.listen({
    hostname,
    port: 0,
    socket: {
      open: socket => {
        const { remoteAddress, remotePort, localAddress, localPort } = socket
        seen.push({ remoteAddress, remotePort, localAddress, localPort })
      },
      data: () => undefined,
    },
  })
  return { port: listener.port, seen, [Symbol.dispose]: () => listener.stop(true) }
}

export async function isClientTrusted(
  hostname: string,
  target: string,
  wrapper: readonly string[],
) {
  using listener = listen(hostname)
  const { port, seen } = listener
  const script = `exec 3<>/dev/tcp/${target}/${port}; sleep 60`
  await using _child = Bun.spawn([...wrapper, 'bash', '-c', script], {
    stdio: ['ignore', 'ignore', 2],
  })
  await until(() => seen.length === 1, 'the child has connected')
  return await isTrustedLocalProcess(seen[0] as SocketEndpoints)
}
