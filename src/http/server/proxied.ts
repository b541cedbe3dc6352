/** Takes the PROXY header from the start of a trusted proxy's connection. */
import { Preamble } from './preamble.ts'
import { parseProxyHeader } from './proxy-protocol.ts'
import type { TcpTransport } from './transport.ts'

const headerMsMax = 10_000

/** `serve` gets the client's address, and sets the receiver of the bytes after the header. */
export function readProxyHeader(
  transport: TcpTransport,
  peer: string,
  serve: (transport: TcpTransport, address: string) => void,
  onBad: ((peer: string) => void) | undefined,
): void {
  // The command line and health checks share the address of a proxy that runs on this machine.
  const isLocal = transport.isFromOwnAddress || peer === '127.0.0.1'
  const preamble = new Preamble(transport, headerMsMax, bytes => {
    const header = parseProxyHeader(bytes)
    if (header === 'more') return
    preamble.finish()
    if (header === 'bad' || (header === 'absent' && !isLocal)) {
      onBad?.(peer)
      return transport.close()
    }
    const { address = peer, length = 0 } = header === 'absent' ? {} : header
    serve(transport, address)
    if (length < bytes.length) transport.receiver?.data(Buffer.from(bytes.subarray(length)))
  })
}
