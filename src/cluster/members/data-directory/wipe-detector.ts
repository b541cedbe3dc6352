/**
 * Detects that this node lost its data directory and was started without `--join`: it has become a
 * new, empty cluster at an address where its old peers still expect a member.
 */
import { FndError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/log.ts'
import type { Warning } from '../../../model/warnings/health.ts'
import type { WipeNotice } from '../../link/notice.ts'

export interface WipeDetectorDeps {
  /**
   * Whether this node created a cluster that never had another member and holds no data. Anyone can
   * send a notice, so only such a node, which has no function to serve, acts on one.
   */
  readonly isUnused: () => boolean
  readonly dataDir: string
  readonly monotonicMs: () => number
  readonly log: Pick<Logger, 'warn' | 'error'>
}

/** Peers repeat their notices for as long as the old member is in their cluster. */
const noticeTtlMs = 30_000

export class WipeDetector {
  readonly #deps: WipeDetectorDeps
  #notice: WipeNotice | undefined
  #expiresMs = Number.NEGATIVE_INFINITY

  constructor(deps: WipeDetectorDeps) {
    this.#deps = deps
  }

  get isWiped(): boolean {
    return this.#current !== undefined
  }

  receive(notice: WipeNotice): void {
    const { isUnused, monotonicMs, log } = this.#deps
    const isNew = monotonicMs() >= this.#expiresMs
    this.#expiresMs = monotonicMs() + noticeTtlMs
    if (isNew) this.#notice = undefined
    if (this.#notice !== undefined) this.#notice = notice
    else if (isUnused()) {
      this.#notice = notice
      for (const { message, hint } of this.warnings()) log.error(`${message}. To fix it, ${hint}.`)
    } else if (isNew) {
      log.warn(
        `cluster ${notice.clusterId} (${notice.address}) expects its node ${notice.expectedId} ` +
          'at this address. This node has a cluster of its own and keeps serving it; to stop the ' +
          `connection attempts, run \`fnd nodes rm --force ${notice.expectedId}\` in that cluster.`,
      )
    }
  }

  throwIfWiped(): void {
    if (this.isWiped) throw new FndError('node-wiped')
  }

  readyChecks(): { name: string; ok: boolean; reason: string; retryAfterS: number }[] {
    if (!this.isWiped) return []
    return [{ name: 'data', ok: false, reason: new FndError('node-wiped').message, retryAfterS: 5 }]
  }

  warnings(): Warning[] {
    if (this.#current === undefined) return []
    const { clusterId, expectedId, address } = this.#current
    const message =
      `started without --join on an empty data directory, but cluster ${clusterId} expects its ` +
      `node ${expectedId} at this address, so calls and changes are refused`
    const hint =
      `rejoin: stop fnd on this node, delete ${this.#deps.dataDir}, ` +
      'run `fnd join-tokens create` on a member, ' +
      `and start this node with \`--join ${address} --join-token <token>\`. ` +
      `If this is meant to be a new cluster, run \`fnd nodes rm --force ${expectedId}\` on a ` +
      'member of the old one'
    return [{ code: 'node-wiped', message, hint }]
  }

  get #current(): WipeNotice | undefined {
    if (this.#notice === undefined) return undefined
    return this.#deps.monotonicMs() < this.#expiresMs ? this.#notice : undefined
  }
}
