/** A function's variables and secrets, and which of them it gets. Pure. */

export type Kind = 'variable' | 'secret'
export type Owner = 'function' | 'app'

export interface Slot {
  readonly name: string
  readonly kind: Kind
  readonly owner: Owner
}

export interface Entry extends Slot {
  /** For a secret, the time at which it was set. */
  readonly value: string
}

function rankOf({ kind, owner }: Slot): number {
  return (kind === 'secret' ? 2 : 0) + (owner === 'function' ? 1 : 0)
}

/** By name, and then with the one that applies first. */
export function sorted(entries: readonly Entry[]): Entry[] {
  return entries.toSorted((a, b) => a.name.localeCompare(b.name) || rankOf(b) - rankOf(a))
}

/** Names what the function gets instead, as in `a secret of the app`. */
export function overriderOf(
  slot: Slot,
  entries: readonly Entry[],
  fnName: string | undefined,
): string | undefined {
  const [top] = sorted(entries.filter(one => one.name === slot.name && rankOf(one) > rankOf(slot)))
  return top && `a ${top.kind} of ${top.owner === 'app' ? 'the app' : fnName}`
}
