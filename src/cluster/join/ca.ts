/**
 * Stores the cluster's CA and this node's certificate in `<data>/cluster`. Every member holds the
 * CA key, so each renews its own certificate, at two thirds of its lifetime. Each file is replaced
 * atomically. After a crash between two writes, the next start finds a mismatched pair and
 * regenerates what it can.
 */

import { createPrivateKey, createPublicKey, X509Certificate } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { StartError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import { fsyncDir, makeDir, readTextIfExists, writePrivateFile } from '../../base/files/fsync.ts'
import { backgroundClock } from '../../base/time/clock.ts'
import { isSignedAndValid, isValidAt, type PeerName, peerNameOf } from '../link/identity.ts'
import type { Credentials } from '../link/transport.ts'
import {
  type CaKeyPair,
  createCa,
  issueNodeCertificate,
  makeKeyPair,
  type NodeRequest,
  nodeCertificateLifetimeMs,
} from './certificates.ts'

const fileNames = {
  authority: 'ca.crt',
  authorityKey: 'ca.key',
  certificate: 'node.crt',
  key: 'node.key',
} as const

export const privateKeyNames = [fileNames.authorityKey, fileNames.key]

/** The contents of the files, as PEM. */
export type ClusterFiles = Readonly<Record<keyof typeof fileNames, string>>

/** Longest interval between checks whether the certificate is due for renewal. */
const renewCheckMsMax = 60 * 60 * 1000

/** Writes the given files, each atomically. They are durable when this resolves. */
export async function writeClusterFiles(
  dataDir: string,
  files: Partial<ClusterFiles>,
): Promise<void> {
  const dir = clusterDir(dataDir)
  await makeDir(dir, 0o700)
  // In parallel, since a first start waits for this and the order does not matter.
  const pathOf = (name: string) => join(dir, fileNames[name as keyof ClusterFiles])
  await Promise.all(
    Object.entries(files).map(([name, text]) => writePrivateFile(pathOf(name), text)),
  )
  await fsyncDir(dir)
}

/** Removes the certificates and keys when recovery turns a directory into a new cluster. */
export async function removeClusterFiles(dataDir: string): Promise<void> {
  const dir = clusterDir(dataDir)
  await makeDir(dir, 0o700)
  for (const name of [...Object.values(fileNames), startsName]) {
    await rm(join(dir, name), { force: true })
  }
  await fsyncDir(dir)
}

/** Returns the CA of a data directory, if both its certificate and its key are intact. */
export function readStoredCa(dataDir: string): CaKeyPair | undefined {
  const [certificate, key] = [readFile(dataDir, 'authority'), readFile(dataDir, 'authorityKey')]
  return certificate && key && matchesKey(certificate, key) ? { certificate, key } : undefined
}

/** The file that counts the starts of this member. */
export const startsName = 'starts'

export function clusterDir(dataDir: string): string {
  return join(dataDir, 'cluster')
}

function readFile(dataDir: string, name: keyof ClusterFiles): string | undefined {
  return readTextIfExists(join(clusterDir(dataDir), fileNames[name]))
}

export interface ClusterCaOptions extends PeerName {
  readonly dataDir: string
  readonly wallMs: () => number
  /** Lifetime of a node's certificate. */
  readonly lifetimeMs?: number
  /** Allows creating a CA if there is none. Set only for the first node of a cluster. */
  readonly isFirst: boolean
}

export class ClusterCa {
  readonly #options: ClusterCaOptions
  readonly #lifetimeMs: number
  readonly #pair: CaKeyPair
  #certificate: string
  #key: string
  #timer: Disposable | undefined

  private constructor(options: ClusterCaOptions, files: ClusterFiles) {
    this.#options = options
    this.#lifetimeMs = options.lifetimeMs ?? nodeCertificateLifetimeMs
    this.#pair = { certificate: files.authority, key: files.authorityKey }
    this.#certificate = files.certificate
    this.#key = files.key
  }

  /**
   * Reads the files, and regenerates what is missing, expired or mismatched. Throws `StartError` if
   * they belong to another cluster, or if the CA is missing on a node that is not the first.
   */
  static async open(options: ClusterCaOptions): Promise<ClusterCa> {
    const { dataDir, clusterId, nodeId, wallMs } = options
    const found = readCa(options)
    const pair = found ?? (await createFirstCa(options))
    const certificate = readFile(dataDir, 'certificate')
    const key = readFile(dataDir, 'key')
    const files = { authority: pair.certificate, authorityKey: pair.key }
    if (certificate !== undefined && key !== undefined) {
      const name = matchesKey(certificate, key)
        ? peerNameOf(new X509Certificate(certificate))
        : null
      const ca = new X509Certificate(pair.certificate)
      const isValid =
        name?.clusterId === clusterId &&
        name.nodeId === nodeId &&
        isSignedAndValid(new X509Certificate(certificate), ca, wallMs())
      if (isValid) return new ClusterCa(options, { ...files, certificate, key })
    }
    const ca = new ClusterCa(options, { ...files, certificate: '', key: '' })
    await ca.#renew(found === undefined ? pair : undefined)
    return ca
  }

  /** This node's TLS credentials. */
  get credentials(): Credentials {
    return { ca: this.#pair.certificate, certificate: this.#certificate, key: this.#key }
  }

  /** The CA certificate with its private key. Sent only to joining nodes. */
  get pair(): CaKeyPair {
    return this.#pair
  }

  /** When this node's certificate expires, on the wall clock. */
  get expiresMs(): number {
    return Date.parse(new X509Certificate(this.#certificate).validTo)
  }

  /** Issues a certificate for a joining node. Throws if the key is unsuitable. */
  issue(nodeId: number, publicKey: string): Promise<string> {
    const { clusterId, wallMs } = this.#options
    const request: NodeRequest = {
      clusterId,
      nodeId,
      publicKey,
      nowMs: wallMs(),
      lifetimeMs: this.#lifetimeMs,
    }
    return issueNodeCertificate(this.#pair, request)
  }

  /** Creates a new key and certificate, and writes them to disk before they are used. */
  renew(): Promise<void> {
    return this.#renew(undefined)
  }

  /** `newCa` is a CA that was just created; it is written to disk before it signs anything else. */
  async #renew(newCa: CaKeyPair | undefined): Promise<void> {
    const { publicKey, privateKey } = makeKeyPair()
    const certificate = await this.issue(this.#options.nodeId, publicKey)
    await writeClusterFiles(this.#options.dataDir, {
      ...(newCa === undefined ? {} : { authority: newCa.certificate, authorityKey: newCa.key }),
      certificate,
      key: privateKey,
    })
    this.#certificate = certificate
    this.#key = privateKey
  }

  /**
   * Renews the certificate whenever it is due. `onRenewed` puts the new one into use; `onError`
   * receives the error of a failed renewal, which is retried.
   */
  scheduleRenewal(
    onRenewed: (credentials: Credentials) => Promise<void>,
    onError: (error: unknown) => void,
  ): void {
    const check = async () => {
      if (this.#options.wallMs() < this.expiresMs - this.#lifetimeMs / 3) return
      await this.renew()
      await onRenewed(this.credentials)
    }
    const everyMs = Math.min(this.#lifetimeMs / 30, renewCheckMsMax)
    let isChecking = false
    this.#timer = every(backgroundClock, 'renewing the peer certificate', everyMs, () => {
      if (isChecking) return
      isChecking = true
      void check()
        .catch(onError)
        .finally(() => {
          isChecking = false
        })
    })
  }

  stop(): void {
    this.#timer?.[Symbol.dispose]()
  }
}

/** False also if either cannot be parsed. */
function matchesKey(certificate: string, key: string): boolean {
  try {
    return new X509Certificate(certificate).publicKey.equals(createPublicKey(createPrivateKey(key)))
  } catch {
    return false
  }
}

/** Returns undefined if there is no CA yet. */
function readCa(options: ClusterCaOptions): CaKeyPair | undefined {
  const { dataDir, clusterId, wallMs } = options
  const certificate = readFile(dataDir, 'authority')
  const key = readFile(dataDir, 'authorityKey')
  if (certificate === undefined || key === undefined) return undefined
  const dir = clusterDir(dataDir)
  if (!matchesKey(certificate, key)) {
    const remedy = options.isFirst
      ? 'This is the only node: delete both, and the next start creates new ones.'
      : 'Copy both from another member, or move the data directory aside and join again.'
    throw new StartError(`${dir}: ca.crt and ca.key do not match, or one is damaged. ${remedy}`)
  }
  const parsed = new X509Certificate(certificate)
  if (parsed.subject !== `CN=fnd cluster ${clusterId}`) {
    throw new StartError(
      `${dir}/ca.crt is the CA of a different cluster than ${clusterId}, whose data this ` +
        'directory holds. If fnd recover was interrupted, run it again. Otherwise restore the ' +
        'whole data directory, or empty it and join again.',
    )
  }
  if (!isValidAt(parsed, wallMs())) {
    throw new StartError(
      `The CA certificate ${dir}/ca.crt is not valid at this machine's time ` +
        `(${new Date(wallMs()).toISOString()}). Correct the clock.`,
    )
  }
  return { certificate, key }
}

async function createFirstCa(options: ClusterCaOptions): Promise<CaKeyPair> {
  const { dataDir, clusterId, isFirst, wallMs } = options
  if (!isFirst) {
    throw new StartError(
      `${clusterDir(dataDir)} lacks ca.crt or ca.key, which this node needs to connect to its ` +
        'peers. Copy both from another member, or move the data directory aside and join again.',
    )
  }
  return await createCa(clusterId, wallMs())
}
