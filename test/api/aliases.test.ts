import { expect, test } from 'bun:test'
import { checkAliases } from '../../src/api/rules/aliases.ts'
import type { Fn } from '../../src/model/objects.ts'

function service(name: string, aliases?: string): Fn {
  const own = aliases === undefined ? {} : { 'fnd.io/aliases': JSON.stringify(aliases) }
  return { id: name, name, annotations: { 'fnd.io/commands': '{}', ...own } } as unknown as Fn
}

test('a name leads to only one service', () => {
  checkAliases([service('db', 'db,store'), service('web', 'www')])
  expect(() => checkAliases([service('Store'), service('db', 'store')])).toThrow(
    'store is an alias of db, and also the name of Store',
  )
  expect(() => checkAliases([service('a', 'x'), service('b', 'x')])).toThrow(
    'x is an alias of a, and also an alias of b',
  )
})
