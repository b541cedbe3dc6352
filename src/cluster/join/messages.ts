/**
 * The JSON messages of the join protocol, which follow the hellos. Pure. The member sends the CA
 * certificate; the joining node verifies it and sends its request; the member makes it wait,
 * redirects it to the leader, or admits it.
 */
import type { NodeId } from '../../raft/core/types.ts'
import { parseEndpoint } from '../link/hello.ts'
import { clusterIdPattern } from '../link/identity.ts'
import type { CaKeyPair } from './certificates.ts'

/** Size limit of a frame in either direction. */
export const joinFrameBytesMax = 1024 * 1024

export interface JoinRequest {
  /** Empty without a token. */
  readonly token: string
  /** Created with the data directory, so that a repeated request is recognized. */
  readonly uuid: string
  readonly name: string
  readonly apiUrl: string
  /** PEM. */
  readonly publicKey: string
  readonly version: string
  readonly commandVersion: number
  /** Its peer port, `host:port`. */
  readonly address: string
}

/** A member's interim response. */
export type JoinProgress =
  | { readonly state: 'waiting'; readonly fingerprint: string }
  /** Redirect to the leader. `token` is set if this member trusts a node that has none. */
  | { readonly state: 'redirect'; readonly address: string; readonly token: string }
  | { readonly state: 'no-leader'; readonly addresses: readonly string[] }

/** A member's final response. Holds secrets: it goes to files of mode 0600 and nowhere else. */
export interface JoinGrant {
  readonly clusterId: string
  readonly nodeId: NodeId
  /** PEM, for the public key of the request. */
  readonly certificate: string
  /** The cluster's CA. The field name is wire format. */
  readonly authority: CaKeyPair
  readonly adminToken: string
  /** Bytes of `secrets.key`, as the file holds them, in base64. `''` when there is none yet. */
  readonly secretsKey: string
  /** The members as the cluster knows them, this one included. */
  readonly nodes: readonly unknown[]
}

type Fields = Readonly<Record<string, unknown>>

function fieldsOf(value: unknown): Fields {
  return typeof value === 'object' && value !== null ? (value as Fields) : {}
}

function isText(value: unknown, lengthMax: number): value is string {
  return typeof value === 'string' && value.length <= lengthMax
}

const printable = /^[^\p{Cc}\p{Cf}\p{Zl}\p{Zp}]*$/u

/** Returns a message that names the invalid field; undefined if the request is valid. */
export function validateJoinRequest(value: unknown): string | undefined {
  const fields = fieldsOf(value)
  const { token, uuid, name, apiUrl, publicKey, version, commandVersion, address } = fields
  if (!isText(token, 200)) return 'token is not a string of at most 200 characters'
  if (!isText(uuid, 64) || !/^[0-9A-Za-z-]+$/.test(uuid)) return 'uuid is missing or invalid'
  if (!isText(name, 255) || name === '' || !printable.test(name)) {
    return 'name is not 1 to 255 printable characters'
  }
  if (!isText(apiUrl, 300) || !/^https?:\/\//.test(apiUrl) || !URL.canParse(apiUrl)) {
    return 'apiUrl is not a URL such as http://10.0.0.7:8080'
  }
  if (!isText(publicKey, 1000)) return 'publicKey is missing or invalid'
  if (!isText(version, 64) || !printable.test(version)) return 'version is missing or invalid'
  if (!Number.isSafeInteger(commandVersion) || (commandVersion as number) < 1) {
    return 'commandVersion is not a positive integer'
  }
  if (!isText(address, 300) || parseEndpoint(address, 0) === undefined) {
    return 'address is not host:port'
  }
  return undefined
}

/** Undefined if malformed. */
export function parseProgress(value: unknown): JoinProgress | undefined {
  const fields = fieldsOf(value)
  const { state, fingerprint, address, token, addresses } = fields
  if (state === 'waiting' && isText(fingerprint, 100)) return { state, fingerprint }
  if (state === 'redirect' && isText(address, 300) && isText(token, 200)) {
    return { state, address, token }
  }
  const isList = Array.isArray(addresses) && addresses.every(one => isText(one, 300))
  if (state === 'no-leader' && isList) return { state, addresses }
  return undefined
}

/** Undefined if malformed. */
export function parseGrant(value: unknown): JoinGrant | undefined {
  const grant = fieldsOf(value)
  const ca = fieldsOf(grant.authority)
  const texts = [grant.certificate, grant.adminToken, grant.secretsKey]
  const isGrant =
    isText(grant.clusterId, 64) &&
    clusterIdPattern.test(grant.clusterId) &&
    Number.isSafeInteger(grant.nodeId) &&
    (grant.nodeId as number) > 0 &&
    [...texts, ca.certificate, ca.key].every(text => isText(text, 10_000)) &&
    Array.isArray(grant.nodes)
  return isGrant ? (value as JoinGrant) : undefined
}
