/** The private ports in the output of a deploy. */
import { referenceTo } from '../../../model/private-ports.ts'
import type { Deployed } from '../types.ts'

export function tcpNotes({ fn, tcp = [] }: Deployed): string[] {
  if (tcp.length === 0) return []
  return [
    ...tcp.map(
      ({ port, address }) =>
        `port ${port} of ${fn} is at ${address}; in config and secrets, write ${referenceTo({ fnName: fn, port })}`,
    ),
    'it is not public, but all processes on the nodes can connect, also those of other apps: require a password',
  ]
}
