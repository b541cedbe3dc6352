/** A name leads to one service of an app. */
import { FndError } from '../../base/errors.ts'
import { aliasesOf } from '../../model/network/private-ports.ts'
import type { Fn } from '../../model/objects.ts'
import { enforce, isRollback, isWritten, type Rule } from './rule.ts'

export const uniqueAliases: Rule = ({ after, fns }) => {
  const written = fns.filter(isWritten)
  if (after === undefined || written.length === 0) return []
  const all = Array.from(after.fns.values(), ({ wanted }) => wanted)
  return written.flatMap(change =>
    enforce(change.after, isRollback(change), () => checkAliases(all, change.after.wanted)),
  )
}

/** With `only`, it ignores the clashes between other functions. Throws `FndError`. */
export function checkAliases(fns: readonly Fn[], only?: Fn): void {
  for (const fn of fns) {
    const others = only === undefined || only.id === fn.id ? fns : [only]
    for (const alias of aliasesOf(fn)) {
      const isNamed = (one: Fn) => one.name.toLowerCase() === alias
      const other = others.find(
        one => one.id !== fn.id && (isNamed(one) || aliasesOf(one).includes(alias)),
      )
      if (other === undefined) continue
      const role = isNamed(other) ? 'the name' : 'an alias'
      const message =
        `${alias} is an alias of ${fn.name}, and also ${role} of ${other.name}; ` +
        'a name can lead to only one service, so first remove it from one of them'
      throw new FndError('invalid-field', { field: 'annotations', message })
    }
  }
}
