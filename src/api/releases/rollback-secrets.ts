/** Moves secrets between the functions that a rollback removes and those that it brings back. */

import { FndError } from '../../base/errors.ts'
import { shellWord } from '../../base/shell-word.ts'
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

/** The function name `''` stands for the app. */
export class RollbackSecrets {
  readonly warnings: string[] = []
  readonly #deps: Deps
  readonly #app: App
  readonly #storedIds: ReadonlyMap<string, string>
  readonly #releasedNames: ReadonlySet<string>
  /** The names that were set or removed by hand since the release, by their function. */
  readonly #byHand: ReadonlyMap<string, readonly string[]>

  constructor(deps: Deps, app: App, number: number, stored: readonly Fn[], names: Set<string>) {
    this.#deps = deps
    this.#app = app
    this.#storedIds = new Map([['', ''], ...stored.map(({ name, id }) => [name, id] as const)])
    this.#releasedNames = names.union(new Set(['']))
    this.#byHand = deps.state.secretsChangedSince(app.id, number)
  }

  /** A line for each secret of the app that stays. */
  describeKept(): string[] {
    const present = this.#sealedOf('')
    return this.#changedByHand('').map(name => keptText(name, present.has(name)))
  }

  /** Gives `now` what was changed by hand in the functions it replaces. Describes all that stay. */
  planKept({ fn, version }: ReleasedFn, now: Fn, formers: readonly string[]) {
    const changed = new Set([now.name, ...formers].flatMap(name => this.#changedByHand(name)))
    if (changed.size === 0) return { commands: [], notes: [] }
    const restored = this.#deps.state.removedSecrets(fn.id, version)
    const present = new Set(this.#sealedOf(now.name).keys()).union(restored)
    const commands = formers.flatMap((former): SecretsCommand[] => {
      const [names, all] = [this.#changedByHand(former), this.#valuesOf(former)]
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
    const values = this.#valuesOf(fn.name)
    for (const name of this.#projectNames(fn)) values.delete(name)
    if (values.size === 0) return []
    return [
      { type: 'secrets.prepare', name: fn.name, ...this.#seal(this.#deps.ids.next(), values) },
    ]
  }

  /** Gives `now` the secrets of a deleted function. Undefined if it has them already. */
  fromRemoved({ fn, version }: ReleasedFn, now: Fn): SecretsCommand | undefined {
    const wanted = this.#open(fn.id, this.#deps.state.removedSecrets(fn.id, version))
    const present = this.#valuesOf(now.name)
    const unset = this.#projectNames(now).filter(
      name => present.has(name) && !wanted.has(name) && !deployedSecretsOf(fn).includes(name),
    )
    const values = new Map([...wanted].filter(([name, value]) => present.get(name) !== value))
    if (values.size + unset.length === 0) return undefined
    return { type: 'secrets.update', ...this.#seal(now.id, values), unset, origin: 'deploy' }
  }

  /** Returns the names that keep the earlier value which `step` sets. Throws if one must not. */
  checkRestored(fnName: string, step: SecretsCommand, formers: readonly string[]): string[] {
    const values = this.#open(step.fnId, new Map(Object.entries(step.set)))
    for (const name of formers.flatMap(one => this.#changedByHand(one))) values.delete(name)
    for (const [name, value] of values) this.#checkNotReplaced(fnName, name, value)
    return [...values.keys()]
  }

  /**
   * Not every rename is recognised, so any function that the release lacks may be this one under
   * another name. What was changed by hand there has replaced the value, unless that is still used.
   */
  #checkNotReplaced(fnName: string, name: string, value: string): void {
    const hasValue = (owner: string): boolean => this.#valuesOf(owner).get(name) === value
    const others = [...this.#byHand.keys()].filter(
      owner => owner !== fnName && this.#changedByHand(owner).includes(name) && !hasValue(owner),
    )
    if (others.length === 0) return
    const pathOf = (owner: string): string => [this.#app.name, owner].filter(Boolean).join('/')
    const fact =
      `${pathOf(fnName)} would get back its earlier secret ${name}, ` +
      `which was changed by hand for ${others.map(pathOf).join(' and ')} since`
    const mayBeRenamed = others.some(owner => !this.#releasedNames.has(owner))
    if (mayBeRenamed && !this.#storedIds.keys().some(hasValue)) {
      const command = `fnd secrets set ${shellWord(pathOf(fnName))} ${shellWord(name)}`
      const advice = `first run this in the directory of the earlier project: ${command}`
      throw new FndError('rollback-impossible', { message: `${fact}; ${advice}` })
    }
    this.warnings.push(`warning: ${fact}`)
  }

  #projectNames(fn: Fn): string[] {
    return deployedSecretsOf(fn).filter(name => !this.#changedByHand(fn.name).includes(name))
  }

  #changedByHand(fnName: string): readonly string[] {
    return this.#byHand.get(fnName) ?? []
  }

  /** Also finds the secrets that wait for a function which does not exist. */
  #idOf(fnName: string): string | undefined {
    return this.#storedIds.get(fnName) ?? this.#deps.state.pendingFnId(this.#app.id, fnName)
  }

  #sealedOf(fnName: string): Map<string, string> {
    const fnId = this.#idOf(fnName)
    const rows = fnId === undefined ? [] : this.#deps.state.secrets({ appId: this.#app.id, fnId })
    return new Map(rows.map(one => [one.name, one.sealed]))
  }

  #valuesOf(fnName: string): Values {
    return this.#open(this.#idOf(fnName) ?? '', this.#sealedOf(fnName))
  }

  #open(fnId: string, all: ReadonlyMap<string, string>): Values {
    const scope = { appId: this.#app.id, fnId }
    const entries = Array.from(all, ([name, sealed]): [string, string] => {
      const value = this.#deps.secrets.open(sealed, ownerOfSecret(scope, name))
      if (value !== undefined) return [name, value]
      const message = `this node cannot decrypt the secret ${name}; see: fnd doctor`
      throw new FndError('rollback-impossible', { message })
    })
    return new Map(entries)
  }

  /** A ciphertext is bound to the ID of its function. */
  #seal(fnId: string, values: Values): Omit<SecretsCommand, 'type'> {
    const { secrets, clock } = this.#deps
    const scope = { appId: this.#app.id, fnId }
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
