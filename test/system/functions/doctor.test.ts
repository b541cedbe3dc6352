/** The hints of `fnd doctor` about namespaces. */
import { expect, test } from 'bun:test'
import { isolationHint } from '../../../src/exec/process/isolation-hint.ts'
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

test('the hint names the AppArmor sysctl if that is enabled', async () => {
  await using fnd = new Fnd({})
  const sysctl = 'apparmor_restrict_unprivileged_userns'
  expect(isolationHint(fnd.dir)).not.toContain(sysctl)
  await Bun.write(`${fnd.dir}/${sysctl}`, '0\n')
  expect(isolationHint(fnd.dir)).not.toContain(sysctl)
  await Bun.write(`${fnd.dir}/${sysctl}`, '1\n')
  expect(isolationHint(fnd.dir)).toContain(`leave kernel.${sysctl} as it is`)
})
