/** A name leads to one service of an app. */
import { FndError } from '../../base/errors.ts'
import { aliasesOf } from '../../model/network/private-ports.ts'
import type { Fn } from '../../model/objects.ts'
import { enforce, isRollback, isWritten, type Rule } from './rule.ts'

export const uniqueAliases: Rule = ({ after, fns }) => {
  const written = fns.filter(isWritten)
  if (after === undefined || written.length === 0) return []
  const clashes = clashesOf(Array.from(after.fns.values(), ({ wanted }) => wanted))
  return written.flatMap(change =>
    enforce(change.after, isRollback(change), () => refuse(clashes.get(change.after.wanted.id))),
  )
}

/** Throws `FndError`. */
export function checkAliases(fns: readonly Fn[]): void {
  refuse(clashesOf(fns).values().next().value)
}

function refuse(message: string | undefined): void {
  if (message !== undefined) throw new FndError('invalid-field', { field: 'annotations', message })
}

/** By the id of a function, the description of the first clash in which it has a part. */
function clashesOf(fns: readonly Fn[]): Map<string, string> {
  const owners = new Map<string, Set<Fn>>()
  for (const fn of fns)
    for (const name of [fn.name.toLowerCase(), ...aliasesOf(fn)])
      owners.getOrInsertComputed(name, () => new Set()).add(fn)
  const clashes = new Map<string, string>()
  for (const fn of fns) {
    for (const alias of aliasesOf(fn)) {
      for (const other of owners.get(alias) ?? []) {
        if (other.id === fn.id) continue
        const role = other.name.toLowerCase() === alias ? 'the name' : 'an alias'
        const message =
          `${alias} is an alias of ${fn.name}, and also ${role} of ${other.name}; ` +
          'a name can lead to only one service, so first remove it from one of them'
        for (const { id } of [fn, other]) clashes.getOrInsert(id, message)
      }
      owners.delete(alias)
    }
  }
  return clashes
}
