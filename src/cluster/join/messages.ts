/**
 * The JSON messages of the join protocol, which follow the hellos. Pure. The member sends the CA
 * certificate; the joining node verifies it and sends its request; the member makes it wait,
 * redirects it to the leader, or admits it.
 */
import * as is from '../../base/shape.ts'
import { parseEndpoint } from '../link/hello.ts'
import { clusterIdPattern } from '../link/identity.ts'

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
  /** The peer port of the joining node, as `host:port`. */
  readonly address: string
}

/** A member's interim response. */
export type JoinProgress = is.Infer<typeof isJoinProgress>
export const isJoinProgress = is.union(
  is.object({ state: is.literal('waiting'), fingerprint: is.textUpTo(100) }),
  // Redirect to the leader. `token` is set if this member trusts a node that has none.
  is.object({ state: is.literal('redirect'), address: is.textUpTo(300), token: is.textUpTo(200) }),
  is.object({ state: is.literal('no-leader'), addresses: is.array(is.textUpTo(300)) }),
)

const isFileText = is.textUpTo(10_000)

/** A member's final response. Holds secrets: it goes to files of mode 0600 and nowhere else. */
export type JoinGrant = is.Infer<typeof isJoinGrant>
export const isJoinGrant = is.object({
  clusterId: is.where(is.textUpTo(64), id => clusterIdPattern.test(id)),
  nodeId: is.positive,
  /** PEM, for the public key of the request. */
  certificate: isFileText,
  /** The cluster's CA. The field name is wire format. */
  authority: is.object({ certificate: isFileText, key: isFileText }),
  adminToken: isFileText,
  /** Bytes of `secrets.key`, as the file holds them, in base64. `''` when there is none yet. */
  secretsKey: isFileText,
  /** The members as the cluster knows them, this one included. */
  nodes: is.array(is.unknown),
})

function isText(value: unknown, lengthMax: number): value is string {
  return typeof value === 'string' && value.length <= lengthMax
}

const printable = /^[^\p{Cc}\p{Cf}\p{Zl}\p{Zp}]*$/u

/** Returns a message that names the invalid field; undefined if the request is valid. */
export function validateJoinRequest(value: unknown): string | undefined {
  const fields = is.fieldsOf(value)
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
  if (!is.positive(commandVersion)) return 'commandVersion is not a positive integer'
  if (!isText(address, 300) || parseEndpoint(address, 0) === undefined) {
    return 'address is not host:port'
  }
  return undefined
}
