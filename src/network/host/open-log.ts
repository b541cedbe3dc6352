import { type LoggedPacket, PacketLog } from '../../linux/nftables/packet-log.ts'
import { logTo } from '../../linux/nftables/rules.ts'
import { Table } from '../../linux/nftables/table.ts'
import { isLasting } from '../open-table.ts'

/** Undefined if the kernel lacks the module for the socket or that for the rule. */
export function openLogIfSupported(
  onPacket: (packet: LoggedPacket) => void,
): PacketLog | undefined {
  try {
    using resources = new DisposableStack()
    const log = resources.use(new PacketLog(onPacket))
    const chains = { trial: { rules: [[logTo(log.group)]] } }
    using _trial = new Table({ name: `fnd-trial-${log.group}`, isOwned: true, sets: {}, chains })
    resources.move()
    return log
  } catch (cause) {
    if (!isLasting(cause)) throw cause
    return undefined
  }
}
