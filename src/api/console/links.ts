/**
 * One-time codes that a browser exchanges for a session. A code stays in the memory of the node
 * that made it, which works without a quorum; other nodes pass it on to that one.
 */
import { randomBytes } from 'node:crypto'
import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import type { Clock } from '../../base/time/clock.ts'
import { inHead } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { Peers } from '../../cluster/link/types.ts'

/** Enough to copy a link from a terminal on the server. */
const linkLifeMs = 5 * 60_000
/** For each token, so that none can displace the links of another. */
const linksMax = 100
const redeemMethod = new PeerMethod('console.redeem', {
  request: inHead(is.text),
  response: inHead(is.nullable(is.object({ token: is.text, expiresMs: is.number }))),
  timeoutMs: 5000,
})

export interface SignIn {
  readonly token: string
  readonly expiresMs: number
}

interface PendingLink {
  readonly signIn: SignIn
  readonly actor: string
  readonly untilMs: number
}

export interface LinksDeps {
  readonly nodeId: number
  readonly clock: Clock
  readonly peers: Pick<Peers, 'call' | 'states'>
}

export class Links {
  readonly #deps: LinksDeps
  /** Oldest first. */
  readonly #pending = new Map<string, PendingLink>()
  readonly handlers = redeemMethod.serve(code => this.#take(code) ?? null)

  constructor(deps: LinksDeps) {
    this.#deps = deps
  }

  create(signIn: SignIn, actor: string): { readonly code: string; readonly expiresMs: number } {
    const { nodeId, clock } = this.#deps
    const own: string[] = []
    for (const [code, link] of this.#pending) {
      if (link.untilMs <= clock.nowMs()) this.#pending.delete(code)
      else if (link.actor === actor) own.push(code)
    }
    if (own.length >= linksMax) this.#pending.delete(own[0] ?? '')
    const code = `${nodeId}-${randomBytes(24).toString('hex')}`
    const untilMs = clock.nowMs() + linkLifeMs
    this.#pending.set(code, { signIn, actor, untilMs })
    return { code, expiresMs: untilMs }
  }

  /** Rejects with `FndError` if the code is unknown, used or expired. */
  async redeem(code: string): Promise<SignIn> {
    const { peers } = this.#deps
    const owner = peers.states().find(({ id }) => code.startsWith(`${id}-`))
    const signIn = owner ? await redeemMethod.call(peers, owner.id, code) : this.#take(code)
    if (signIn) return signIn
    const message = 'This link has expired or was already used; get another with: fnd console'
    throw new FndError('token-invalid', { message })
  }

  #take(code: string): SignIn | undefined {
    const found = this.#pending.get(code)
    this.#pending.delete(code)
    return found && found.untilMs > this.#deps.clock.nowMs() ? found.signIn : undefined
  }
}
