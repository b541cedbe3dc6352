import { expect, test } from 'bun:test'
import type { SandboxedProcess } from '../../../src/exec/process/sandboxed-process.ts'
import { Spares } from '../../../src/exec/process/spare.ts'
import { SyscallError } from '../../../src/linux/errors.ts'
import { until } from '../../until.ts'

test('a host that refuses new processes disables spare runtimes without a crash', async () => {
  let tries = 0
  const reports: string[] = []
  const spares = new Spares({
    count: 2,
    filesStamp: () => '',
    start: () => {
      tries += 1
      throw new SyscallError('clone', -11)
    },
    onGivenUp: detail => reports.push(detail),
  })
  await until(() => reports.length > 0, 'spare runtimes are given up')
  expect(tries).toBe(3)
  expect(reports).toEqual(['clone: EAGAIN'])
  expect(spares.claim()).toBeUndefined()
  await spares.close()
})

test('spares follow the memory of the functions that claim them', async () => {
  const start = (sizeMb: number) =>
    ({
      name: `${sizeMb}`,
      released: new Promise(() => undefined),
      stop: async () => undefined,
    }) as unknown as SandboxedProcess
  const spares = new Spares({ count: 2, start, filesStamp: () => '', onGivenUp: () => undefined })
  await until(() => spares.count === 2)
  expect(spares.claim(600)).toBeUndefined()
  await until(() => spares.count === 2)
  expect([spares.claim(512)?.name, spares.claim(64)?.name]).toEqual(['512', '128'])
  await spares.close()
})
