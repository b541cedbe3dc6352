/** Tells an instance in its log that the firewall has kept it from the host, and what to do. */
import type { Note } from '../../exec/network.ts'
import { receivingSockets } from '../../exec/process/sockets/listeners.ts'
import { type LoggedPacket, PacketLog } from '../../linux/nftables/packet-log.ts'
import type { HostRefusal } from '../../model/network/host-access.ts'
import { loopbackFirstByte } from '../name-address.ts'
import { openLogIfSupported } from './open-log.ts'

type Target = HostRefusal['target']
export type OnRefusal = (target: Target) => void

const notesMax = 8
/** How long a list of the host's servers counts, so that a port scan does not read one per port. */
const serversKeptMs = 500

/** Notes each target once. */
export function notingOnce(describe: (target: Target) => string, note: Note): OnRefusal {
  const noted = new Set<Target>()
  return target => {
    if (noted.has(target) || noted.size === notesMax) return
    noted.add(target)
    note(describe(target))
  }
}

/** Receives the refused packets of the host, and opens a log for those of each container. */
export class Refusals implements Disposable {
  readonly #processes = new Set<{ readonly uid: number; readonly onRefusal: OnRefusal }>()
  readonly #log: PacketLog | undefined
  #servers = { atMs: Number.NEGATIVE_INFINITY, ports: new Set<string>() }

  /** Throws `SyscallError` if the host is short of resources. */
  constructor() {
    this.#log = openLogIfSupported(packet => this.#onPacket(packet))
  }

  /** Undefined if the kernel cannot log packets. The firewall then refuses them in silence. */
  get logGroup(): number | undefined {
    return this.#log?.group
  }

  watchProcess(uid: number, onRefusal: OnRefusal): Disposable {
    const process = { uid, onRefusal }
    this.#processes.add(process)
    return { [Symbol.dispose]: () => void this.#processes.delete(process) }
  }

  /** Must run in the container's network, whose loopback is its own. Throws `SyscallError`. */
  watchContainer(onRefusal: OnRefusal): PacketLog | undefined {
    return this.#log && new PacketLog(() => onRefusal('metadata'))
  }

  [Symbol.dispose](): void {
    this.#log?.[Symbol.dispose]()
  }

  /** A port without a server would be closed anyway, like one that the app has yet to open. */
  #onPacket(packet: LoggedPacket): void {
    const target = isLoopback(packet.address) ? packet.port : 'metadata'
    if (target !== 'metadata' && !this.#hasServer(packet)) return
    for (const { uid, onRefusal } of this.#processes) if (uid === packet.uid) onRefusal(target)
  }

  #hasServer({ protocol, port }: LoggedPacket): boolean {
    const atMs = performance.now()
    if (atMs - this.#servers.atMs > serversKeptMs) {
      const ports = new Set(receivingSockets().map(one => `${one.port}/${one.protocol}`))
      this.#servers = { atMs, ports }
    }
    return this.#servers.ports.has(`${port}/${protocol}`)
  }
}

function isLoopback(address: Uint8Array): boolean {
  if (address.length === 4) return address[0] === loopbackFirstByte
  return address.every((byte, at) => byte === Number(at === address.length - 1))
}
