/**
 * Gives an identity to a node whose data directory has no log yet: as the first of a new cluster,
 * or by joining one. The cluster's keys are written before the log, so that after a crash between
 * the two the node simply joins again, with the same id.
 */

import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { FndError, StartError } from '../../base/errors.ts'
import { fsyncDir, makeDir, readTextIfExists, writePrivateFile } from '../../base/files/fsync.ts'
import type { Logger } from '../../base/log.ts'
import { type Address, formatAddress } from '../../base/parse/address.ts'
import type { ClusterConfig } from '../../config/cluster.ts'
import type { Identity } from '../../raft/ports.ts'
import { clusterDir, writeClusterFiles } from './ca.ts'
import { clusterFilesOf, type JoinResult, type JoinStep, joinCluster } from './client.ts'
import { ownAddress } from './own-address.ts'

export interface BootstrapOptions {
  readonly dataDir: string
  readonly cluster: ClusterConfig
  /** The URL of this node's HTTP API, given its advertised host. */
  readonly apiUrl: (host: string) => string
  readonly version: string
  readonly commandVersion: number
  readonly log: Logger
}

export interface BootstrapResult {
  readonly identity: Identity
  /** The peer port to listen on; fixed if it was already advertised. */
  readonly port: number
  /** The initial members and the cluster's keys, if this node joined. */
  readonly joined: JoinResult | undefined
}

/** Rejects with `StartError`. */
export async function bootstrapIdentity(options: BootstrapOptions): Promise<BootstrapResult> {
  const { cluster, dataDir } = options
  const uuid = await loadOrCreateUuid(dataDir)
  const { port } = cluster.peerListen
  if (cluster.join.length === 0) {
    return { identity: { clusterId: randomUUID(), nodeId: 1, uuid }, port, joined: undefined }
  }
  const advertisedPort = port === 0 ? freePort(cluster.peerListen.host) : port
  const joined = await joinAs(options, uuid, advertisedPort)
  await writeClusterFiles(dataDir, clusterFilesOf(joined))
  const { clusterId, nodeId } = joined
  return { identity: { clusterId, nodeId, uuid }, port: advertisedPort, joined }
}

/** The data directory's uuid, which stays the same across attempts to join. */
async function loadOrCreateUuid(dataDir: string): Promise<string> {
  const dir = clusterDir(dataDir)
  const path = join(dir, 'uuid')
  const found = readTextIfExists(path)?.trim()
  if (found) return found
  const uuid = randomUUID()
  await makeDir(dir, 0o700)
  await writePrivateFile(path, `${uuid}\n`)
  await fsyncDir(dir)
  return uuid
}

/**
 * Removes the uuid file once the log holds the uuid. Otherwise a node whose log was deleted would
 * rejoin under its old id, having forgotten its votes.
 */
export async function removeUuidFile(dataDir: string): Promise<void> {
  const dir = clusterDir(dataDir)
  const path = join(dir, 'uuid')
  if (!existsSync(path)) return
  await rm(path)
  await fsyncDir(dir)
}

/** Picks a free port, because it must be advertised before this node listens on it. */
function freePort(host: string): number {
  const probe = Bun.listen({ hostname: host, port: 0, socket: { data: () => undefined } })
  const { port } = probe
  probe.stop(true)
  return port
}

/** The address at which other nodes reach this node's peer port. */
export async function advertisedAddress(
  cluster: ClusterConfig,
  port: number,
  target?: Address,
): Promise<Address> {
  const { advertise, peerListen } = cluster
  const host = advertise?.host ?? (await ownAddress(peerListen.host, target?.host))
  return { host, port: advertise === undefined || advertise.port === 0 ? port : advertise.port }
}

async function joinAs(options: BootstrapOptions, uuid: string, port: number): Promise<JoinResult> {
  const { cluster, version, commandVersion, apiUrl } = options
  const address = await advertisedAddress(cluster, port, cluster.join[0])
  try {
    return await joinCluster({
      targets: cluster.join,
      token: cluster.joinToken,
      uuid,
      name: cluster.name,
      apiUrl: apiUrl(address.host),
      address: formatAddress(address),
      version,
      commandVersion,
      wallMs: () => Date.now(),
      onProgress: step => logStep(options.log, step),
    })
  } catch (cause) {
    if (!(cause instanceof FndError)) throw cause
    throw new StartError(`${cause.message}.`.replace(/\.\.$/, '.'), { cause })
  }
}

function logStep(log: Logger, step: JoinStep): void {
  if (step.kind === 'trying') {
    log.warn({ target: step.target, reason: step.reason }, 'join attempt failed')
    return
  }
  const { fingerprint, target } = step
  log.warn(
    { target, fingerprint },
    `waiting for approval; on a member, run: fnd nodes approve ${fingerprint}`,
  )
}
