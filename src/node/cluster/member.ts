/** Opens this node's store as a Raft member. On the first start, it founds or joins a cluster. */

import { join } from 'node:path'
import { fsyncDir, writePrivateFile } from '../../base/files/fsync.ts'
import type { Logger } from '../../base/log.ts'
import { formatAddress } from '../../base/parse/address.ts'
import { systemClock } from '../../base/time/clock.ts'
import { commit, version } from '../../base/version.ts'
import {
  type BootstrapResult,
  bootstrapIdentity,
  removeUuidFile,
} from '../../cluster/join/bootstrap.ts'
import { rowVersion } from '../../cluster/members/build.ts'
import { RaftLogger } from '../../cluster/raft-logger.ts'
import { openOrRepair } from '../../cluster/repair/at-start.ts'
import type { Config } from '../../config/config.ts'
import type { Slices } from '../../exec/process/slices.ts'
import type { DamageReports } from '../../health/damage.ts'
import { noteStart } from '../../health/safe-mode.ts'
import { adoptAdminToken } from '../../keys/token-file.ts'
import type { RaftRecorder } from '../../metrics/raft-recorder.ts'
import { combineObservers, noObserver } from '../../raft/observer.ts'
import type { Store, StoreOptions } from '../../store/replica.ts'
import { commandVersion } from '../../store/state/codec.ts'

/** The shortest election timeout and the heartbeat interval, in ticks. */
const electionTick = 20
const heartbeatTick = 2

/** The versions that this node publishes in its row. */
export const ownBuild = { version: rowVersion(version, commit), commandVersion }

/** `entry` is set only on the first start of a data directory. */
export async function openMember(deps: {
  readonly config: Config
  readonly log: Logger
  readonly recorder: RaftRecorder
  readonly slices: Slices
  readonly damage: DamageReports
  readonly onFatal: (error: Error) => void
}): Promise<{ readonly store: Store; readonly entry: BootstrapResult | undefined }> {
  const { config, log, recorder, slices, onFatal } = deps
  let entry: BootstrapResult | undefined
  const options: StoreOptions = {
    dataDir: config.dataDir,
    onFatal,
    mayHaveCrashed: noteStart,
    observer: combineObservers(makeRaftObserver(config, recorder, log), {
      ...noObserver,
      fsync: () => slices.shorten(),
    }),
    limits: {
      tickMs: config.cluster.electionTimeoutMs / electionTick,
      electionTick,
      heartbeatTick,
    },
    identity: async dataDir => {
      entry = await bootstrapIdentity({
        dataDir,
        cluster: config.cluster,
        apiUrl: host => apiUrlOf(config, host, config.port),
        version: ownBuild.version,
        commandVersion,
        log,
      })
      if (entry.joined !== undefined) await storeClusterSecrets(dataDir, entry.joined)
      return entry.identity
    },
  }
  const store = await openOrRepair(options, { config, log, reports: deps.damage })
  await removeUuidFile(config.dataDir)
  return { store, entry }
}

export function makeRaftObserver(config: Config, recorder: RaftRecorder, log: Logger) {
  const heartbeatGapMs = config.cluster.electionTimeoutMs / 3
  return combineObservers(recorder, new RaftLogger({ log, clock: systemClock, heartbeatGapMs }))
}

/** Stores the shared secrets that a joining node received from the cluster. */
async function storeClusterSecrets(
  dataDir: string,
  joined: { readonly adminToken: string; readonly secretsKey: string },
): Promise<void> {
  await adoptAdminToken(dataDir, joined.adminToken)
  if (joined.secretsKey !== '') {
    await writePrivateFile(join(dataDir, 'secrets.key'), Buffer.from(joined.secretsKey, 'base64'))
  }
  await fsyncDir(dataDir)
}

/** The URL at which other machines reach the HTTP API. `peerHost` replaces a wildcard address. */
export function apiUrlOf(config: Config, peerHost: string, port: number): string {
  if (config.publicUrl !== '') return config.publicUrl
  const isWildcard = config.host === '0.0.0.0' || config.host === '::' || config.host === ''
  const scheme = config.tls === undefined ? 'http' : 'https'
  return `${scheme}://${formatAddress({ host: isWildcard ? peerHost : config.host, port })}`
}
