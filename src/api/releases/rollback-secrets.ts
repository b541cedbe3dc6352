/** Moves secrets between the functions that a rollback removes and those that it brings back. */

import { FndError } from '../../base/errors.ts'
import type { App, Fn } from '../../model/objects.ts'
import type { ReleasedFn } from '../../model/releases/release.ts'
import { deployedSecretsOf } from '../../model/settings/settings.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import { ownerOfSecret, type SecretsCommand } from '../../store/state/kinds/secrets/secrets.ts'
import type { AdminDeps } from '../admin.ts'
import type { SecretsDeps } from '../projects/secrets.ts'

type Deps = SecretsDeps & Pick<AdminDeps, 'ids'>
/** The decrypted values by name. */
type Values = Map<string, string>

export class RollbackSecrets {
  readonly #deps: Deps
  readonly #appId: string
  readonly #byHand: ReadonlyMap<string, readonly string[]>

  constructor(deps: Deps, app: App, release: number) {
    this.#deps = deps
    this.#appId = app.id
    this.#byHand = deps.state.secretsChangedSince(app.id, release)
  }

  /** A line for each secret of the app that stays. */
  describeKept(): string[] {
    const present = this.#presentNames('')
    return this.#changedByHand('').map(name => keptText(name, present.has(name)))
  }

  /** Gives `now` what was changed by hand in the functions it replaces. Describes all that stay. */
  planKept({ fn, version }: ReleasedFn, now: Fn, formers: readonly Fn[]) {
    const changed = new Set([now, ...formers].flatMap(({ name }) => this.#changedByHand(name)))
    if (changed.size === 0) return { commands: [], notes: [] }
    const restored = this.#deps.state.removedSecrets(fn.id, version)
    const present = this.#presentNames(now.id).union(restored)
    const commands = formers.flatMap((former): SecretsCommand[] => {
      const [names, all] = [this.#changedByHand(former.name), this.#presentValues(former.id)]
      const values = new Map(all.entries().filter(([name]) => names.includes(name)))
      const unset = names.filter(name => !values.has(name) && present.delete(name))
      for (const name of values.keys()) present.add(name)
      if (values.size + unset.length === 0) return []
      return [{ type: 'secrets.update', ...this.#seal(now.id, values), unset }]
    })
    return { commands, notes: Array.from(changed, name => keptText(name, present.has(name))) }
  }

  /** For a function that is removed: its secrets that were set by hand wait for its next deploy. */
  keepForNextDeploy(fn: Fn): ObjectCommand[] {
    const values = this.#presentValues(fn.id)
    for (const name of this.#projectNames(fn)) values.delete(name)
    if (values.size === 0) return []
    return [
      { type: 'secrets.prepare', name: fn.name, ...this.#seal(this.#deps.ids.next(), values) },
    ]
  }

  /** Gives `now` the secrets of a deleted function. Undefined if it has them already. */
  fromRemoved({ fn, version }: ReleasedFn, now: Fn): SecretsCommand | undefined {
    const wanted = this.#open(fn.id, this.#deps.state.removedSecrets(fn.id, version))
    const present = this.#presentValues(now.id)
    const unset = this.#projectNames(now).filter(
      name => present.has(name) && !wanted.has(name) && !deployedSecretsOf(fn).includes(name),
    )
    const values = new Map([...wanted].filter(([name, value]) => present.get(name) !== value))
    if (values.size + unset.length === 0) return undefined
    return { type: 'secrets.update', ...this.#seal(now.id, values), unset, origin: 'deploy' }
  }

  #projectNames(fn: Fn): string[] {
    return deployedSecretsOf(fn).filter(name => !this.#changedByHand(fn.name).includes(name))
  }

  /** The names that were set or removed by hand since the release. `fnName` is `''` for the app. */
  #changedByHand(fnName: string): readonly string[] {
    return this.#byHand.get(fnName) ?? []
  }

  #presentNames(fnId: string): Set<string> {
    return new Set(this.#deps.state.secrets({ appId: this.#appId, fnId }).map(one => one.name))
  }

  #presentValues(fnId: string): Values {
    const rows = this.#deps.state.secrets({ appId: this.#appId, fnId })
    return this.#open(fnId, new Map(rows.map(one => [one.name, one.sealed])))
  }

  #open(fnId: string, all: ReadonlyMap<string, string>): Values {
    const entries = Array.from(all, ([name, sealed]): [string, string] => {
      const value = this.#deps.secrets.open(
        sealed,
        ownerOfSecret({ appId: this.#appId, fnId }, name),
      )
      if (value !== undefined) return [name, value]
      const message = `this node cannot decrypt the secret ${name}; see: fnd doctor`
      throw new FndError('rollback-impossible', { message })
    })
    return new Map(entries)
  }

  /** A ciphertext is bound to the ID of its function. */
  #seal(fnId: string, values: Values): Omit<SecretsCommand, 'type'> {
    const { secrets, clock } = this.#deps
    const scope = { appId: this.#appId, fnId }
    const set = Array.from(values, ([name, value]) => [
      name,
      secrets.seal(value, ownerOfSecret(scope, name)),
    ])
    return { ...scope, atMs: clock.nowMs(), set: Object.fromEntries(set), unset: [] }
  }
}

function keptText(name: string, isSet: boolean): string {
  return isSet
    ? `secret ${name} stays, because it was changed by hand`
    : `secret ${name} does not come back, because it was unset by hand`
}
