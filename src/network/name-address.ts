/** The loopback address to which the name of a service leads. Pure. */
import { createHash } from 'node:crypto'

/** The same `seed` gives the same address, unless that is taken. Hosts use 127.0.x.x themselves. */
export function nameAddressOf(seed: string, taken: ReadonlySet<string>): string {
  const hash = createHash('sha256').update(seed).digest()
  const address = `127.${[0, 1, 2].map(at => 1 + (hash.readUInt8(at) % 254)).join('.')}`
  return taken.has(address) ? nameAddressOf(`${seed}+`, taken) : address
}
