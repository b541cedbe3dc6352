/** Tests that a command from another node is logged only if every node can apply it. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { commandVersion, versionNeeded } from '../../../src/store/state/codec.ts'
import { mayBeCommand } from '../../../src/store/state/command-shape.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { seeded } from '../../seed.ts'
import { allCommands, entryOf } from '../sample.ts'

/** The commands of a cluster's initial version. */
const good = allCommands.filter(command => versionNeeded(command) <= commandVersion)

test("accepts fnd's own commands, and kinds of a later version", () => {
  for (const command of allCommands)
    expect([command, mayBeCommand(command)]).toEqual([command, true])
  expect(mayBeCommand({ type: 'queue.put' })).toBe(true)
  for (const wrong of [null, 1, 'x', [], {}, { type: 1 }, { type: 'app.create' }]) {
    expect(mayBeCommand(wrong)).toBe(false)
  }
})

/** Yields the command with each of its values replaced in turn. */
function* changedAt(value: unknown, other: unknown): Generator<unknown> {
  yield other
  if (typeof value !== 'object' || value === null) return
  for (const [key, each] of Object.entries(value)) {
    const rest = Object.fromEntries(Object.entries(value).filter(([name]) => name !== key))
    yield rest
    if (key === 'type') continue
    for (const changed of changedAt(each, other)) yield { ...rest, [key]: changed }
  }
}

const strange = [null, true, -1, 1.5, 2 ** 60, '', 'x', [], {}, { a: 1 }, [1]]

test('every accepted command can be applied', () => {
  using db = new StateDb(':memory:')
  const base = good.filter(({ type }) => type.endsWith('create') || type === 'node.join')
  let index = 0
  const applies = (command: Command) => {
    index += 1
    db.apply([entryOf(index, command)])
  }
  let count = 0
  for (const command of good) {
    for (const other of strange) {
      for (const changed of changedAt(command, other)) {
        if (!mayBeCommand(changed)) continue
        if (!good.some(({ type }) => type === changed.type)) continue
        count += 1
        for (const one of base) applies(one)
        applies(changed)
      }
    }
  }
  expect(count).toBeGreaterThan(100)
})

test('validation never throws, for any value', async () => {
  await fc.assert(
    fc.property(
      fc.constantFrom(...allCommands.map(({ type }) => type)),
      fc.jsonValue(),
      (type, value) => {
        const fields = typeof value === 'object' && value !== null ? value : {}
        mayBeCommand({ ...fields, type })
        mayBeCommand(value)
      },
    ),
    seeded(),
  )
})
