import { expect, test } from 'bun:test'
import { startEnvOf } from '../../../src/exec/process/specs/environment.ts'

test('a spare runtime is used unless the code or a variable needs a fresh start', () => {
  expect(startEnvOf({}, { A: 'a', NODE_ENV: 'test' })).toBeUndefined()
  expect(startEnvOf({ nativeEnv: true }, { A: 'a' })).toEqual({ A: 'a' })
  expect(startEnvOf({}, { NODE_EXTRA_CA_CERTS: 'ca.pem' })).toEqual({
    NODE_EXTRA_CA_CERTS: 'ca.pem',
  })
})

test('variables that would make the start fail are left to process.env', () => {
  const many = Array.from({ length: 40 }, (_, i) => [`V${i}`, 'x'.repeat(90_000)] as const)
  const env = { LONG: 'x'.repeat(200_000), ...Object.fromEntries(many), A: 'a' }
  const names = Object.keys(startEnvOf({ nativeEnv: true }, env) ?? {})
  expect(names).toEqual([...many.slice(0, 11).map(([name]) => name), 'A'])
})
