/** The hints of `fnd doctor` about namespaces. */
import { expect, test } from 'bun:test'
import type { Check } from '../../../src/health/checks.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'

test('doctor explains how to enable namespaces only if they are missing', async () => {
  const levelOf = async (...wrapper: string[]) => {
    await using fnd = new Fnd({})
    await fnd.start('setpriv', [...wrapper, binary])
    const { checks } = await fnd.api('GET', '/fnd/v1/doctor')
    return (checks as Check[]).find(check => check.name === 'isolation')
  }
  expect(await levelOf()).toStrictEqual({
    name: 'isolation',
    status: 'ok',
    note: 'level namespaces',
  })
  expect(await levelOf('--bounding-set=-sys_admin', '--inh-caps=-sys_admin')).toMatchObject({
    status: 'warn',
    note: 'level process',
    hint: expect.stringContaining('as root with CAP_SYS_ADMIN'),
  })
})
