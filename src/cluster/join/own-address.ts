/** Finds the address at which other machines reach this one. */
import { createSocket } from 'node:dgram'
import { lookup } from 'node:dns/promises'
import { networkInterfaces } from 'node:os'

const wildcards = new Set(['0.0.0.0', '::', ''])

/**
 * Returns the source address of a packet to `target`. Without a target or a route, falls back to
 * the first network interface, and then to loopback.
 */
export async function ownAddress(listenHost: string, target?: string): Promise<string> {
  if (!wildcards.has(listenHost)) return listenHost
  const routed = target === undefined ? undefined : await addressTowards(target)
  return routed ?? firstAddress() ?? '127.0.0.1'
}

/** Connecting a UDP socket sends nothing; the kernel only picks a route. */
async function addressTowards(host: string): Promise<string | undefined> {
  try {
    const { address, family } = await lookup(host)
    const socket = createSocket(family === 6 ? 'udp6' : 'udp4')
    try {
      await new Promise<void>((resolve, reject) => {
        socket.once('error', reject)
        socket.connect(9, address, () => resolve())
      })
      const own = socket.address().address
      return wildcards.has(own) ? undefined : own
    } finally {
      socket.close()
    }
  } catch (cause) {
    // An unknown name or a missing route is reported later, by the real connection.
    if ((cause as NodeJS.ErrnoException).code !== undefined) return undefined
    throw cause
  }
}

function firstAddress(): string | undefined {
  const all = Object.values(networkInterfaces()).flatMap(list => list ?? [])
  const external = all.filter(({ internal, address }) => !internal && !address.startsWith('fe80:'))
  const [first] = [...external.filter(({ family }) => family === 'IPv4'), ...external]
  return first?.address
}
