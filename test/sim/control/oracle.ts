/** Applies the committed entries to a state of its own, and checks the control plane against it. */

import { assert } from '../../../src/base/errors.ts'
import type { ConfState, Entry, NodeId } from '../../../src/raft/core/types.ts'
import type { Outcome } from '../../../src/store/state/applied.ts'
import { decodeCommand, versionNeeded } from '../../../src/store/state/codec.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import {
  generationOf,
  identityOfSealed,
  type SealedValue,
  sealedTables,
} from '../../../src/store/state/kinds/secrets/sealed.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { imagesSql, referencedBundles } from '../../../src/store/state/references.ts'
import type { Cluster } from '../cluster.ts'
import type { Host } from './host.ts'

/** The simulation numbers each forwarded command, in a field that the product passes on. */
type Tagged = Command & { readonly tag?: number }

/** The boolean setting that needs the latest command version. */
export const newestSetting = { name: 'fnd.io/open-invoke', value: 'true', since: 13 }

export class Oracle implements Disposable {
  readonly #db = new StateDb(':memory:')
  readonly state = queriesOf(this.#db.rows)
  /** The bundles that the committed state refers to. */
  files: readonly string[] = []
  readonly #cluster: Cluster
  readonly #hosts: ReadonlyMap<NodeId, Host>
  readonly #committed = new Map<number, { index: number; outcome: Outcome | undefined }>()
  readonly #refused = new Map<number, string>()
  #tags = 0
  #conf: ConfState | undefined

  constructor(cluster: Cluster, hosts: ReadonlyMap<NodeId, Host>) {
    this.#cluster = cluster
    this.#hosts = hosts
  }

  [Symbol.dispose](): void {
    this.#db[Symbol.dispose]()
  }

  get sealed(): SealedValue[] {
    return sealedTables.flatMap(table => this.state.sealedPage(table, [], 10_000))
  }

  /** Forwards a command, and checks that the response is true. */
  async watch(
    command: Command,
    member: { readonly appliedIndex: number },
    forward: (command: Tagged) => Promise<Outcome>,
  ): Promise<Outcome> {
    const tag = ++this.#tags
    const outcome = await forward({ ...command, tag }).catch(error => {
      this.#cluster.world.count(`control: error ${error.code}`)
      if (error.code !== 'outcome-unknown') this.#refused.set(tag, error.code)
      this.#checkRefusal(tag)
      throw error
    })
    this.check()
    const entry = this.#committed.get(tag) ?? this.#fail(`an acknowledged ${command.type} is lost`)
    if (member.appliedIndex < entry.index) this.#fail(`a node cannot read its write ${entry.index}`)
    if (!Bun.deepEquals(outcome, entry.outcome)) this.#fail(`wrong outcome of entry ${entry.index}`)
    return outcome
  }

  /** Call it after every event. */
  check(): void {
    const { committed, committedIndex, confState } = this.#cluster.checker
    if (this.#db.appliedIndex === committedIndex && this.#conf === confState) return
    this.#conf = confState
    for (const entry of committed.slice(this.#db.appliedIndex + 1)) {
      assert(entry !== undefined, 'the checker knows every committed entry')
      if (entry.kind === 'normal' && entry.bytes.length > 0) this.#apply(entry)
      else this.#db.apply([{ ...entry, kind: 'normal', bytes: new Uint8Array() }])
    }
    this.files = referencedBundles(this.#db.rows.all(imagesSql))
    this.#checkFiles(confState?.voters ?? [])
  }

  #apply(entry: Entry): void {
    const { world } = this.#cluster
    const command: Tagged = decodeCommand(entry.bytes)
    const { type, tag } = command
    const nonces = () => this.sealed.map(({ sealed }) => identityOfSealed(sealed)).join()
    const before = type === 'secrets-key.reseal' ? nonces() : undefined
    const [outcome] = this.#db.apply([entry])
    const result = outcome?.ok === false ? outcome.code : 'ok'
    world.note(`commit ${type} ${result}`, entry.index)
    world.count(`control: committed ${type}`)
    world.count(`control: outcome ${result}`)
    if (before !== undefined && before !== nonces()) this.#fail('a rotation undid a newer secret')
    this.#checkVersions(command)
    this.#checkRotation()
    if (tag === undefined) return
    if (this.#committed.has(tag)) this.#fail(`a forwarded ${type} is committed twice`)
    this.#committed.set(tag, { index: entry.index, outcome })
    this.#checkRefusal(tag)
  }

  #checkRefusal(tag: number): void {
    const [code, entry] = [this.#refused.get(tag), this.#committed.get(tag)]
    if (code && entry) this.#fail(`entry ${entry.index} is committed, but was refused with ${code}`)
  }

  #checkVersions(command: Command): void {
    const json = JSON.stringify(command)
    // This does not use the product's table of settings.
    const used = json.includes(newestSetting.name) ? newestSetting.since : 0
    const needed = Math.max(this.state.clusterVersion(), versionNeeded(command), used)
    for (const { id } of this.state.nodes()) {
      const known = this.#hosts.get(id)?.commandVersion ?? 0
      if (known < needed) this.#fail(`node ${id} of version ${known} would misread ${json}`)
    }
  }

  #checkRotation(): void {
    const key = this.state.secretsKey()
    if (key?.isComplete !== true) return
    const old = this.sealed.find(({ sealed }) => generationOf(sealed) !== key.generation)
    if (old !== undefined) this.#fail(`a value in ${old.table} has an old key after the rotation`)
  }

  #checkFiles(voters: readonly NodeId[]): void {
    for (const hash of this.files) {
      const holders = voters.filter(id => this.#hosts.get(id)?.files.has(hash))
      if (2 * holders.length <= voters.length) {
        this.#fail(`${hash} is only on [${holders}] of the voters [${voters}]`)
      }
    }
  }

  #fail(text: string): never {
    return this.#cluster.world.fail(text)
  }
}
