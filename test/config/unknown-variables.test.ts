import { expect, test } from 'bun:test'
import { type ConfigFlags, readConfig } from '../../src/config/config.ts'
import { namesOf, type VariableName, variables } from '../../src/config/variables.ts'

function messagesOf(env: Record<string, string>, flags: ConfigFlags = {}): string[] {
  const read = readConfig(flags, env)
  return (read.ok ? read.config.warnings : read.errors).filter(text => /not a setting/.test(text))
}

test.each([
  ['FND_ADMIN_LISTN', 'FND_ADMIN_LISTEN'],
  ['FND_LISTEN_ADMIN', 'FND_ADMIN_LISTEN'],
  ['fnd_admin_listen', 'FND_ADMIN_LISTEN'],
  ['FN_ADMIN_LISTEN', 'FND_ADMIN_LISTEN'],
  ['FDN_REQUIRE_ISOLATION', 'FND_REQUIRE_ISOLATION'],
  ['FND_REQUIRES_ISOLATION', 'FND_REQUIRE_ISOLATION'],
  ['FND_TLS_CERT', 'FND_TLS_CERT_FILE'],
  ['FND_TRUSTED_PROXY', 'FND_TRUSTED_PROXIES'],
])('%s is named, with %s', (name, nearest) => {
  expect(messagesOf({ [name]: '1' })).toEqual([
    `${name} is not a setting of fnd, and has no effect; the nearest one is ${nearest}`,
  ])
})

test('the variables of other programs, and empty ones, are passed over', () => {
  const kubernetes = { FND_SERVICE_HOST: '10.0.0.1', FND_PORT: 'tcp://10.0.0.1:8080' }
  const ofFn = { FN_REGISTRY: 'ada', FN_TOKEN: 't', FN_API_URL: 'http://a', FN_CONTEXT: 'c' }
  expect(messagesOf({ ...kubernetes, ...ofFn, FND_ANYTHING: '', LISTEN: '1' })).toEqual([])
})

test('every variable of the manual is known, also when a flag overrides it', () => {
  const names = (Object.keys(variables) as VariableName[]).flatMap(namesOf)
  expect(names.length).toBeGreaterThan(60)
  const env = Object.fromEntries(names.map(name => [name, '1']))
  const everyFlag = new Proxy({}, { get: (_, name) => (name === 'auth' ? false : '1') })
  expect([...messagesOf(env), ...messagesOf(env, everyFlag)]).toEqual([])
  for (const name of names) expect(messagesOf({ [name]: '1' })).toEqual([])
})
