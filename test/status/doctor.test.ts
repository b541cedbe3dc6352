import { expect, test } from 'bun:test'
import { type IsolationFacts, isolationOf } from '../../src/exec/process/isolation.ts'
import { isolationChecks } from '../../src/status/doctor.ts'

function checkOf(name: string, facts: Partial<IsolationFacts>) {
  const isolation = isolationOf({
    level: 'namespaces',
    hasMemoryGroup: true,
    hasSeccomp: true,
    hasPidsGroup: true,
    cpu: { fndWeight: 'higher', hasLimits: true },
    limits: {} as IsolationFacts['limits'],
    refusals: { namespaces: 'EPERM', cgroups: 'EROFS (read-only file system)' },
    network: 'host',
    ...facts,
  })
  return isolationChecks(isolation).find(check => check.name === `isolation: ${name}`)
}

test('a missing memory cgroup is a warning that names the fallback, the cause and a remedy', () => {
  expect(checkOf('memory', {})?.status).toBe('ok')
  const check = checkOf('memory', { hasMemoryGroup: false })
  expect(check?.status).toBe('warn')
  expect(check?.note).toMatch(/polls memory use instead.*\(EROFS \(read-only file system\)\)$/)
  expect(check?.hint).toContain('Delegate=yes')
})

test('missing CPU weights are a warning with the cause and a remedy', () => {
  expect(checkOf('cpu', {})?.status).toBe('ok')
  const check = checkOf('cpu', { cpu: { refusal: 'the cgroup has no cpu controller' } })
  expect(check?.status).toBe('warn')
  expect(check?.note).toEndWith('--cpus has no effect (the cgroup has no cpu controller)')
  expect(check?.hint).toContain('Delegate=yes')
})

test('the host network is a warning only where no firewall can limit it', () => {
  expect(checkOf('network', {})?.status).toBe('ok')
  expect(checkOf('network', {})?.note).toContain('firewall between apps')
  const check = checkOf('network', { level: 'process' })
  expect(check?.note).toContain('not enforced')
  expect(check?.hint).toStartWith('enable level namespaces')
})
