/**
 * The notice that a member sends when the first node of another cluster responds at a peer's
 * address: that may be the peer, restarted on an empty data directory. The two share no CA, so a
 * notice is not authenticated, and proves nothing by itself.
 */
import type { NodeId } from '../../raft/core/types.ts'
import { frameKinds, jsonFrame } from './frames.ts'
import { type Endpoint, parseEndpoint } from './hello.ts'
import { clusterIdPattern } from './identity.ts'
import { type Credentials, connectTls } from './transport.ts'

export interface WipeNotice {
  readonly clusterId: string
  /** The member that the sender expects at the receiver's address. */
  readonly expectedId: NodeId
  /** The sender's peer address. */
  readonly address: string
}

export const noticeEveryMs = 2000
const timeoutMs = 2000
const noCredentials: Credentials = { ca: undefined, certificate: undefined, key: undefined }

/** Sent instead of a hello, which an older fnd refuses as malformed. Never rejects. */
export async function sendNotice(to: Endpoint, notice: WipeNotice): Promise<void> {
  const check = () => undefined
  const connected = await connectTls({ ...to, credentials: noCredentials, timeoutMs, check })
  if (!connected.ok) return
  connected.link.write(jsonFrame(frameKinds.hello, { notice }))
  connected.link.close()
}

/** Returns undefined if malformed. Strict, because the fields end up in a command to copy. */
export function parseNotice(value: unknown): WipeNotice | undefined {
  const { notice } = (value ?? {}) as Record<string, unknown>
  const { clusterId, expectedId, address } = (notice ?? {}) as Record<string, unknown>
  if (typeof clusterId !== 'string' || !clusterIdPattern.test(clusterId)) return undefined
  if (typeof expectedId !== 'number' || !Number.isSafeInteger(expectedId)) return undefined
  if (typeof address !== 'string' || !/^[\w[][\w.:\]-]{0,299}$/.test(address)) return undefined
  return parseEndpoint(address, 0) === undefined ? undefined : { clusterId, expectedId, address }
}
