import { expect, test } from 'bun:test'
import { endOf } from '../../src/processes/scheduled-commands.ts'

const exit = { code: 0, signal: null, outOfMemory: false }

test('a scheduled command that exits with 0 is done, unless fnd has stopped it', () => {
  expect(endOf({ exit })).toEqual({ error: '' })
  expect(endOf({ exit, stopReason: 'its volume is moving' })).toEqual({
    error: 'The command was interrupted, because its volume is moving',
    interruption: 'its volume is moving',
  })
})
