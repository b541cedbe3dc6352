/** Functions do not inherit the priority of a server that runs as root. */
import { expect, test } from 'bun:test'
import { getPriority, setPriority } from 'node:os'
import { Slices } from '../../../src/exec/process/slices.ts'

const self = process.pid

test('a higher priority is not inherited', async () => {
  using slices = new Slices()
  const before = getPriority(self)
  try {
    setPriority(self, -5)
    slices.shorten()
    await using child = Bun.spawn(['sleep', '60'])
    expect({ own: getPriority(self), child: getPriority(child.pid) }).toEqual({ own: -5, child: 0 })
  } finally {
    setPriority(self, before)
  }
})

test('a priority set by an operator is kept', () => {
  const before = getPriority(self)
  using slices = new Slices()
  try {
    setPriority(self, before + 1)
    slices.shorten()
    expect(getPriority(self)).toBe(before + 1)
  } finally {
    setPriority(self, before)
  }
})
