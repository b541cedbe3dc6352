/**
 * The notice that a member sends when the first node of another cluster responds at a peer's
 * address: that may be the peer, restarted on an empty data directory. The two share no CA, so a
 * notice is not authenticated, and proves nothing by itself.
 */
import type { Address } from '../../base/parse/address.ts'
import * as is from '../../base/shape.ts'
import { frameKinds, jsonFrame } from './frames.ts'
import { parseEndpoint } from './hello.ts'
import { clusterIdPattern } from './identity.ts'
import { type Credentials, connectTls } from './transport.ts'

/** The checks are strict, because the fields end up in a command to copy. */
export type WipeNotice = is.Infer<typeof isNotice>
const isNotice = is.object({
  clusterId: is.where(is.text, id => clusterIdPattern.test(id)),
  /** The member that the sender expects at the receiver's address. */
  expectedId: is.integer,
  /** The sender's peer address. */
  address: is.where(
    is.text,
    text => /^[\w[][\w.:\]-]{0,299}$/.test(text) && parseEndpoint(text, 0) !== undefined,
  ),
})

export const noticeEveryMs = 2000
const timeoutMs = 2000
const noCredentials: Credentials = { ca: undefined, certificate: undefined, key: undefined }

/** Sent instead of a hello, which an older fnd refuses as malformed. Never rejects. */
export async function sendNotice(to: Address, notice: WipeNotice): Promise<void> {
  const check = () => undefined
  const connected = await connectTls({ ...to, credentials: noCredentials, timeoutMs, check })
  if (!connected.ok) return
  connected.link.write(jsonFrame(frameKinds.hello, { notice }))
  connected.link.close()
}

/** Returns undefined if malformed. */
export function parseNotice(value: unknown): WipeNotice | undefined {
  if (!is.anyObject(value) || !isNotice(value.notice)) return undefined
  const { clusterId, expectedId, address } = value.notice
  return { clusterId, expectedId, address }
}
