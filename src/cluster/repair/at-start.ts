/** Repairs a member whose state machines cannot be opened, before the rest of the node starts. */
import { resolve } from 'node:path'
import { FndError, StartError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { Config } from '../../config/config.ts'
import type { DamageReports } from '../../health/damage.ts'
import { DamagedStateError } from '../../store/damage/damage.ts'
import { type PeerAddress, RepairNotes } from '../../store/damage/notes.ts'
import { type FetchSnapshot, reinstallMachines } from '../../store/damage/reinstall.ts'
import { openStore, type Store, type StoreOptions } from '../../store/replica.ts'
import { advertisedAddress } from '../join/bootstrap.ts'
import { ClusterCa } from '../join/ca.ts'
import { PeerHandlerRegistry } from '../link/handlers.ts'
import type { PeerEvents } from '../link/peers.ts'
import { listenToPeers } from '../peer-port.ts'
import { fetchSnapshot, findIntactPeers } from './source.ts'

interface StartRepairDeps {
  readonly config: Config
  readonly log: Logger
  readonly reports: DamageReports
}

/** How long a start looks for a member with intact data. */
const searchMs = 10_000
const pollMs = 100

export async function openOrRepair(options: StoreOptions, deps: StartRepairDeps): Promise<Store> {
  const notes = new RepairNotes(options.dataDir)
  if (notes.peers.length === 0) return openStore(options)
  // The damage may have stopped the node before it could repair itself, and would do so again.
  if (notes.isDamaged) await repair(notes, 'the node stopped before its repair', deps)
  try {
    return await openStore(options)
  } catch (cause) {
    if (!(cause instanceof DamagedStateError)) throw cause
    const obstacle = await repair(notes, cause.message, deps)
    if (obstacle === undefined) return openStore(options)
    const message =
      `This node cannot repair its data from a peer: ${obstacle}. Start it again when another ` +
      `member runs. If no member has intact data: ${cause.message}`
    throw new StartError(message, { cause })
  }
}

/** Resolves with what prevented the repair, if anything did. */
async function repair(notes: RepairNotes, reason: string, deps: StartRepairDeps) {
  const { config, log, reports } = deps
  const remedy = 'the node repairs itself from a peer'
  const item = { kind: 'state', id: 'store', name: 'the replicated data', reason, remedy } as const
  reports.found(item)
  try {
    await reinstallMachines(resolve(config.dataDir), fetcherOf(notes.peers, deps))
  } catch (cause) {
    if (!(cause instanceof FndError)) throw cause
    log.warn(`cannot repair the rows yet: ${cause.message}`)
    reports.forget(item.kind, item.id)
    return cause.message
  }
  reports.repaired(item.kind, item.id)
  notes.markDamaged(false)
  await notes.saved
  return undefined
}

/** Connects to the peers without taking part in Raft. */
function fetcherOf(
  members: readonly PeerAddress[],
  { config, log }: StartRepairDeps,
): FetchSnapshot {
  return async (identity, staging, index) => {
    const { dataDir, cluster } = config
    using opened = new DisposableStack()
    const ca = await ClusterCa.open({ ...identity, dataDir, wallMs: Date.now, isFirst: false })
    opened.defer(() => ca.stop())
    const { port } = cluster.peerListen
    const ownAddress = await advertisedAddress(cluster, port, cluster.join[0])
    const [handlers, events] = [new PeerHandlerRegistry(), quietEvents(log)]
    handlers.isStarting = true
    const peers = listenToPeers({
      config,
      store: { identity },
      ca,
      handlers,
      events,
      port,
      ownAddress,
    })
    await using _closing = { [Symbol.asyncDispose]: async () => peers.close() }
    peers.setMembers(members)
    const closing = new AbortController().signal
    let failure = new FndError('data-damaged', {
      message: 'no member with intact data can be reached',
    })
    for (const endMs = performance.now() + searchMs; performance.now() < endMs;) {
      for (const from of await findIntactPeers(peers)) {
        try {
          return (await fetchSnapshot(peers, staging, { from, index, closing })).snapshot
        } catch (cause) {
          if (!(cause instanceof FndError)) throw cause
          failure = cause
        }
      }
      await Bun.sleep(pollMs)
    }
    throw failure
  }
}

function quietEvents(log: Logger): PeerEvents {
  const ignore = (): undefined => undefined
  return {
    messages: ignore,
    unreachable: ignore,
    admit: ignore,
    hello: ignore,
    refused: ignore,
    skew: ignore,
    takesCalls: ignore,
    protocolError: ignore,
    problem: (node, reason) => log.warn({ node, reason }, 'peer is unreachable'),
    joiner: link => link.destroy(),
    bug: error => log.error({ err: error }, 'a request of a peer failed during the repair'),
  }
}
