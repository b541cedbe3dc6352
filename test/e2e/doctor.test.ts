import { expect, test } from 'bun:test'
import type { Check } from '../../src/cli/doctor.ts'
import { isolationHint } from '../../src/exec/process/isolation-hint.ts'
import { binary, Fnd } from './fnd.ts'

test('doctor says how to get namespaces only where they are missing', async () => {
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

test('the hint names the AppArmor sysctl where it is on', async () => {
  await using fnd = new Fnd({})
  const sysctl = 'apparmor_restrict_unprivileged_userns'
  expect(isolationHint(fnd.dir)).not.toContain(sysctl)
  await Bun.write(`${fnd.dir}/${sysctl}`, '0\n')
  expect(isolationHint(fnd.dir)).not.toContain(sysctl)
  await Bun.write(`${fnd.dir}/${sysctl}`, '1\n')
  expect(isolationHint(fnd.dir)).toContain(`leave kernel.${sysctl} as it is`)
})
