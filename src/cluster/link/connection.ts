/**
 * The handshake between nodes: TLS, then one hello each way. The client checks as strictly as the
 * server, and sends its certificate only to a node of its own cluster.
 */

import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { openEnum } from './formats.ts'
import { decodeJson, frameKinds, jsonFrame } from './frames.ts'
import {
  type ConnectionInfo,
  type Hello,
  type Purpose,
  parseEndpoint,
  parseHello,
  type Refusal,
  validateHello,
  wrongCa,
  wrongCluster,
} from './hello.ts'
import { peerNameOf } from './identity.ts'
import { parseNotice, type WipeNotice } from './notice.ts'
import { type Credentials, connectTls, type Link } from './transport.ts'

/** Covers connect, TLS and hello. Allows for two retransmissions of a lost first packet. */
const dialTimeoutMs = 4000

export interface LocalNode {
  /** This node's hello, without the fields that differ for each connection. */
  readonly hello: () => Omit<Hello, 'wallMs' | 'purpose'>
  readonly credentials: () => Credentials
  readonly wallMs: () => number
}

export interface DialOptions {
  readonly address: string
  readonly nodeId: NodeId
  readonly purpose: Exclude<Purpose, 'join'>
  /** Must set `link.end`, which receives every frame after the welcome. */
  readonly onReady: (link: Link, hello: Hello) => void
}

export type DialResult =
  | { readonly ok: true; readonly link: Link; readonly hello: Hello }
  | {
      readonly ok: false
      readonly reason: string
      readonly refusal?: Refusal
      /** The first node of another cluster responded, which is what a wiped member becomes. */
      readonly mayBeWiped?: boolean
    }

/** The peer's certificate and the addresses of a link. */
export function connectionInfoOf(link: Link): ConnectionInfo {
  const certificate = link.peerCertificate
  const name = certificate === undefined ? undefined : peerNameOf(certificate)
  const { remoteAddress, localAddress, isAuthorized } = link
  return {
    remoteAddress,
    localAddress,
    name: isAuthorized ? name : undefined,
    strangeName: isAuthorized ? undefined : name,
  }
}

/** Returns why the server's certificate is not that of `nodeId`; undefined if it is. */
function checkServerCertificate(self: LocalNode, nodeId: NodeId, link: Link): string | undefined {
  const { clusterId } = self.hello()
  const { name, strangeName } = connectionInfoOf(link)
  if (name?.clusterId === clusterId && name.nodeId === nodeId) return undefined
  if (name?.clusterId === clusterId) {
    return (
      `node ${name.nodeId} responds at that address, not node ${nodeId}, ` +
      'whose address is updated when it connects'
    )
  }
  const other = name ?? strangeName
  if (other === undefined) return 'its certificate is not an fnd node certificate'
  if (other.clusterId === clusterId) return wrongCa({ clusterId }).message
  return wrongCluster({ clusterId }, other.clusterId).message
}

/** Never rejects: failures are part of the result. */
export async function dial(self: LocalNode, options: DialOptions): Promise<DialResult> {
  const endpoint = parseEndpoint(options.address, 0)
  if (endpoint === undefined) return { ok: false, reason: `"${options.address}" is not host:port` }
  const startedMs = performance.now()
  let mayBeWiped = false
  const connected = await connectTls({
    ...endpoint,
    credentials: self.credentials(),
    timeoutMs: dialTimeoutMs,
    check: link => {
      const { strangeName } = connectionInfoOf(link)
      mayBeWiped = strangeName?.nodeId === 1 && strangeName.clusterId !== self.hello().clusterId
      return checkServerCertificate(self, options.nodeId, link)
    },
  })
  if (!connected.ok) return { ...connected, mayBeWiped }
  const timeoutMs = Math.max(dialTimeoutMs - (performance.now() - startedMs), 500)
  return sendHello(self, connected.link, { ...options, timeoutMs })
}

function helloOf(self: LocalNode, purpose: Purpose): Hello {
  return { ...self.hello(), purpose, wallMs: Math.round(self.wallMs()) }
}

interface HandshakeOptions extends DialOptions {
  readonly timeoutMs: number
}

function sendHello(self: LocalNode, link: Link, options: HandshakeOptions): Promise<DialResult> {
  const { purpose } = options
  return new Promise(resolve => {
    const finish = (outcome: DialResult) => {
      clearTimeout(timer)
      // Resolved first, or closing the link would report its own reason instead of the cause.
      resolve(outcome)
      if (!outcome.ok) link.destroy()
    }
    const timer = setTimeout(
      () => finish({ ok: false, reason: 'handshake timed out' }),
      options.timeoutMs,
    )
    link.end = {
      closed: reason => finish({ ok: false, reason: reason ?? 'it closed the connection' }),
      frame: (kind, payload) => {
        if (kind === frameKinds.refusal) return finish(refusalFrom(payload))
        const hello = parseHello(decodeJson(payload))
        if (kind !== frameKinds.welcome || hello === undefined) {
          return finish({ ok: false, reason: "it does not speak fnd's peer protocol" })
        }
        const ours = helloOf(self, purpose)
        const refusal = validateHello(ours, { ...hello, purpose }, connectionInfoOf(link))
        if (refusal !== undefined) return finish({ ok: false, reason: refusal.message, refusal })
        options.onReady(link, hello)
        finish({ ok: true, link, hello })
      },
    }
    link.write(jsonFrame(frameKinds.hello, helloOf(self, purpose)))
  })
}

function refusalFrom(payload: Uint8Array): DialResult {
  const refusal = parseRefusal(decodeJson(payload))
  if (refusal === undefined) return { ok: false, reason: 'it refused without a reason' }
  return { ok: false, reason: refusal.message, refusal }
}

/** A later version may send a code that is unknown here; it then matches no comparison. */
const isRefusal = is.object({ code: openEnum<Refusal['code']>(), message: is.text })

export function parseRefusal(value: unknown): Refusal | undefined {
  return isRefusal(value) ? { code: value.code, message: value.message.slice(0, 2000) } : undefined
}

export interface AcceptOptions {
  readonly self: LocalNode
  /** Returns a refusal if the node is not a member. */
  readonly admit: (nodeId: NodeId, hello: Hello) => Refusal | undefined
  readonly onRefused: (refusal: Refusal, hello: Hello, remoteAddress: string) => void
  readonly onNotice?: (notice: WipeNotice) => void
  /** Called after a member's handshake; must set `link.end`. */
  readonly onMember: (link: Link, hello: Hello) => void
  /**
   * Called for a node that wants to join, and may do nothing else. Must set `link.end`, and call
   * `link.settle` to lift the handshake timeout.
   */
  readonly onJoiner: (link: Link, hello: Hello) => void
  readonly onRecovery?: (link: Link, payload: Uint8Array) => void
}

/** Waits for the hello on an inbound link, and responds to it. */
export function acceptLink(options: AcceptOptions, link: Link): void {
  const refuse = (refusal: Refusal, hello: Hello | undefined) => {
    if (hello !== undefined) options.onRefused(refusal, hello, link.remoteAddress)
    link.write(jsonFrame(frameKinds.refusal, refusal))
    link.close()
  }
  link.end = {
    closed: () => undefined,
    frame: (kind, payload) => {
      // Input is ignored while the refusal is sent.
      link.end = { frame: () => undefined, closed: () => undefined }
      if (kind === frameKinds.recovery) return options.onRecovery?.(link, payload)
      const value = decodeJson(payload)
      const notice = parseNotice(value)
      if (notice !== undefined) {
        options.onNotice?.(notice)
        return link.close()
      }
      const hello = parseHello(value)
      if (kind !== frameKinds.hello || hello === undefined) {
        const message = 'The first frame is not a hello that this node understands.'
        return refuse({ code: 'malformed', message }, undefined)
      }
      const ours = helloOf(options.self, hello.purpose)
      const info = connectionInfoOf(link)
      // The peer has reset the connection since, and two missing addresses must not count as equal.
      if (info.remoteAddress === '') return link.destroy()
      const refusal =
        validateHello(ours, hello, info) ??
        (hello.purpose === 'join' ? undefined : options.admit(hello.nodeId, hello))
      if (refusal !== undefined) return refuse(refusal, hello)
      link.write(jsonFrame(frameKinds.welcome, ours))
      if (hello.purpose === 'join') return options.onJoiner(link, hello)
      link.markIdentified()
      options.onMember(link, hello)
    },
  }
}

export function unreachable(peerName: string, reason: string): FndError {
  return new FndError('peer-unreachable', { detail: `${peerName}: ${reason}` })
}
