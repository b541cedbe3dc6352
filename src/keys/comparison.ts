/**
 * After a start, compares this member's `admin.token` and `secrets.key` with those of the others,
 * and replaces one that is missing or wrong. A rotated key needs none of this: it is in the state.
 */
import { join } from 'node:path'
import { StartError } from '../base/errors.ts'
import { every } from '../base/faults.ts'
import { SingleFlight } from '../base/serial.ts'
import * as is from '../base/shape.ts'
import { systemClock } from '../base/time/clock.ts'
import { pollUntil } from '../base/time/wait.ts'
import { inBody, nothing } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterPeers } from '../cluster/link/peers.ts'
import type { PeerHandlers } from '../cluster/link/types.ts'
import type { DamageReports } from '../health/damage.ts'
import { chooseCopy } from './choose.ts'

export interface KeyFile {
  readonly name: string
  /** A shell command that prints a new one. */
  readonly generator: string
  /** Undefined if the file is missing or unusable. */
  read(): string | undefined
  inUse(): string | undefined
  isRotated(): boolean
  /** Undefined if the text is unusable. `opens` is undefined if nothing is encrypted with it. */
  rate(text: string): { readonly id: string; readonly opens?: number | undefined } | undefined
  use(text: string): void
  save(text: string): void
  /** A key in doubt must not be used for new data. */
  setInDoubt?(isInDoubt: boolean): void
}

export interface KeyComparisonDeps {
  readonly dataDir: string
  readonly files: readonly KeyFile[]
  readonly peers: Pick<ClusterPeers, 'call' | 'states'>
  readonly damage: DamageReports
  /** Whether the cluster has other members. */
  readonly isMember: () => boolean
}

const isOffer = is.object({
  text: is.optional(is.text),
  isConfirmed: is.boolean,
  isRotated: is.boolean,
})
type Offer = is.Infer<typeof isOffer>

/** Responds with an offer for each file name. */
const keysMethod = new PeerMethod('keys.get', {
  request: nothing(),
  response: inBody(is.record(isOffer), null),
})
const retryMs = 500
/** How long a start waits for a peer when a file is missing. */
const waitMsMax = 10_000
const connectMsMax = 500
const pollMs = 10

export class KeyComparison implements Disposable {
  readonly #deps: KeyComparisonDeps
  readonly #unconfirmed: Set<KeyFile>
  #timer: Disposable | undefined

  constructor(deps: KeyComparisonDeps) {
    this.#deps = deps
    this.#unconfirmed = new Set(deps.files)
  }

  /** Members get nothing here that they did not get when they joined. */
  get calls(): PeerHandlers['calls'] {
    const offerOf = (file: KeyFile): Offer => {
      const isRotated = file.isRotated()
      // The file comes first, so that an operator can edit all files and then restart in turn.
      const text = isRotated ? file.inUse() : (file.read() ?? file.inUse())
      return { text, isRotated, isConfirmed: !this.#unconfirmed.has(file) && text === file.inUse() }
    }
    const offers = () => Object.fromEntries(this.#deps.files.map(one => [one.name, offerOf(one)]))
    return keysMethod.serve(offers)
  }

  /** Rejects with `StartError` if a file is missing and no peer supplies it. */
  async start(hasJustJoined: boolean): Promise<void> {
    const { files, peers, isMember } = this.#deps
    if (!hasJustJoined && !isMember()) return this.#unconfirmed.clear()
    // Loaded now, so that a file that disappears later is not created again.
    for (const file of files) {
      const text = file.inUse() === undefined ? file.read() : undefined
      if (text !== undefined) file.use(text)
    }
    if (hasJustJoined) return this.#unconfirmed.clear()
    const startedMs = performance.now()
    const haveConnected = () => peers.states().every(one => one.isConnected || one.problem)
    await pollUntil(systemClock, haveConnected, { pollMs, timeoutMs: connectMsMax })
    for (;;) {
      const haveAllResponded = await this.#compare()
      const lacking = files.find(file => file.inUse() === undefined)
      if (lacking === undefined) break
      if (haveAllResponded || performance.now() > startedMs + waitMsMax)
        throw this.#refusal(lacking)
      await Bun.sleep(retryMs)
    }
    if (this.#unconfirmed.size === 0) return
    const comparison = new SingleFlight(() => this.#compare())
    this.#timer = every(systemClock, 'comparison of keys', retryMs, async () => {
      await comparison.run()
      if (this.#unconfirmed.size === 0) this.#timer?.[Symbol.dispose]()
    })
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]()
    this.#unconfirmed.clear()
  }

  /** Resolves with whether all peers responded. */
  async #compare(): Promise<boolean> {
    const { peers } = this.#deps
    const { responses } = await keysMethod.gather(peers, undefined)
    const others = peers.states().length
    const isMajority = responses.length + 1 > (others + 1) / 2
    for (const file of this.#unconfirmed) {
      const offers = responses.flatMap(({ value }) => value[file.name] ?? [])
      const isGood = this.#compareFile(file, offers)
      file.setInDoubt?.(!isGood)
      if (file.isRotated() || (isGood && isMajority)) this.#unconfirmed.delete(file)
    }
    return responses.length === others
  }

  /** Returns whether nothing speaks against the key that this node has afterwards. */
  #compareFile(file: KeyFile, offers: readonly Offer[]): boolean {
    const { damage } = this.#deps
    const { name } = file
    const own = file.inUse()
    const copyOf = (text: string | undefined, isConfirmed: boolean) => {
      const rating = text === undefined ? undefined : file.rate(text)
      if (text === undefined || rating === undefined) return []
      return [{ text, isConfirmed, id: rating.id, opens: rating.opens ?? 1 }]
    }
    // The log brings a rotated key.
    const isRotated = file.isRotated() || offers.some(offer => offer.isRotated)
    const [ownCopy] = copyOf(own, false)
    const theirs = offers.flatMap(({ text, isConfirmed }) => copyOf(text, isConfirmed))
    const chosen =
      isRotated && ownCopy ? ownCopy : chooseCopy(ownCopy ? [ownCopy, ...theirs] : theirs)
    const report = (reason: string) =>
      damage.found({ kind: 'key', id: name, name, reason, remedy: copyRemedy })
    if (chosen === undefined) {
      if (own !== undefined) report('it differs between the nodes, and no majority agrees')
      return false
    }
    if (chosen === ownCopy) {
      damage.forget('key', name)
      // If the others have it too, the values' own key is lost, and they must be set again.
      return isRotated || chosen.opens > 0 || theirs.some(({ id }) => id === chosen.id)
    }
    report(own === undefined ? 'it is missing or unusable' : "it is not the cluster's")
    file.use(chosen.text)
    file.save(chosen.text)
    damage.repaired('key', name)
    return true
  }

  #refusal({ name, generator }: KeyFile): StartError {
    return new StartError(
      `${join(this.#deps.dataDir, name)} is missing or unusable, and no member supplied it. ` +
        'Start the other members, or copy the file from one of them or from a backup. If it is ' +
        `lost everywhere, make one with \`${generator}\` and put it on every node.`,
    )
  }
}

const copyRemedy = 'copy the right file to every node, and restart those that had another'
