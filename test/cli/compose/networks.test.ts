import { expect, test } from 'bun:test'
import { read } from './read.ts'

function readStack(networks: string, services: Readonly<Record<string, string>>) {
  const lines = Object.entries(services).map(([name, keys]) => `  ${name}: {image: box, ${keys}}`)
  const text = `name: shop\nnetworks: {${networks}}\nservices:\n${lines.join('\n')}`
  const result = read({ 'compose.yaml': text })
  const valuesOf = (field: 'networks' | 'outbound') =>
    result.project.fns.map(fn => fn.fields[field])
  return { ...result, networks: valuesOf('networks'), outbound: valuesOf('outbound') }
}

test('services that share no network get the setting, also those in the default one', () => {
  const { networks, outbound, refusals } = readStack('front: , back: ', {
    a: 'networks: [front, back]',
    b: 'networks: {back: {aliases: [db]}}',
    c: '',
    d: 'networks: []',
    e: 'network_mode: bridge',
  })
  expect(refusals).toEqual([])
  expect(networks).toEqual(['back,front', 'back', 'default', 'default', 'docker.bridge'])
  expect(outbound.filter(one => one !== undefined)).toEqual([])
})

test.each([
  ['one that both have', 'x: , y: ', 'networks: [x, y]'],
  ['two keys with one name', 'x: {name: same}, y: {name: same}', 'networks: [y]'],
  ['an external one under its key', 'x: {external: true}, y: {name: x}', 'networks: [y]'],
  ["another name of the project's default", 'x: {name: shop_default}', ''],
])('%s separates nothing, and needs no setting', (_, declared, b) => {
  const { networks, refusals } = readStack(declared, { a: 'networks: [x]', b })
  expect([...networks, ...refusals]).toEqual([undefined, undefined])
})

test('a service of another profile counts, because it may still run', () => {
  const services = { a: 'networks: [x]', b: 'profiles: [tools]' }
  expect(readStack('x: ', services).networks).toEqual(['x'])
})

test('a service is confined and private only if all its networks are internal', () => {
  const { outbound, fn, notes } = readStack('default: {internal: "True"}, x: {internal: false}', {
    a: 'ports: [80]',
    b: 'ports: [80], networks: [default, x]',
    c: 'ports: [80], x-fnd: {host: shop.example}',
  })
  expect(outbound).toEqual([false, undefined, false])
  expect(['a', 'b', 'c'].map(name => fn(name).fields.port)).toEqual([undefined, 80, 80])
  expect(notes).toContain('a: port 80 stays private, because its networks are internal')
})

test.each([
  ['x: ', 'networks: [y]', 'the top-level networks does not list'],
  ['default: {internal: maybe}', '', 'must be true or false'],
  ['default: {driver_opts: {com.docker.network.bridge.enable_icc: "false"}}', '', 'enable_icc'],
  ['x: ', 'x-fnd: {networks: [x]}', "use Compose's own key networks"],
])('the networks %p and the service %p are refused', (declared, a, reason) => {
  expect(readStack(declared, { a }).refusals).toEqual([expect.stringContaining(reason)])
})
