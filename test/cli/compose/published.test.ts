import { expect, test } from 'bun:test'
import { withDeployedAddresses } from '../../../src/cli/compose/forgotten/addresses.ts'
import { adviseOnClosedPorts, describePlannedPublic } from '../../../src/cli/compose/public.ts'
import type { WireFn } from '../../../src/wire/objects.ts'
import { read, withWeb } from './read.ts'

function adviceFor(keys: string, withoutHttp: string[] = []): string {
  const { stack, project } = withWeb(keys)
  return adviseOnClosedPorts(stack, project, { open: [], closed: [], withoutHttp }).join('\n')
}

test('ports publishes nothing, and the line in the note opens what stays closed', () => {
  const ports = `ports: ['3000:3000', '222:22', '127.0.0.1:8001:8001', '1700-1701:1700-1701/udp', 9229, '443:443']`
  const { fn } = withWeb(ports)
  expect(fn().fields.publish).toBeUndefined()
  const entries = [
    '222:22',
    '127.0.0.1:8001:8001',
    '1700-1701:1700-1701/udp',
    '127.0.0.1:9229:9229',
  ]
  const [, line] = /add this line to the service: (.*)/.exec(adviceFor(ports)) ?? []
  const followed = withWeb(`${ports}, ${line}`)
  expect(followed.fn().fields).toMatchObject({ port: 3000, publish: entries.join() })
  expect(followed.notes.match(/port \S+ stays private/g)).toEqual(['port 443 stays private'])
  expect(adviceFor(`${ports}, ${line}`)).toBe('')
})

test('the line keeps the entries that publish has', () => {
  const advice = adviceFor(`ports: ['222:22', 1883], x-fnd: {publish: ['2222:22']}`)
  expect(advice).toContain(`write this under its x-fnd: publish: ['2222:22', '1883:1883']`)
})

test('the note says that a port on loopback opens only at that address', () => {
  const [local, open] = ["'127.0.0.1:222:22'", "'1883:1883'"]
  expect(adviceFor(`ports: [${local}]`)).toContain('open port 22 at that address of the nodes')
  expect(adviceFor(`ports: [${open}, ${local}]`)).toContain('ports 1883, 22 on every node')
})

test('the line includes the port for visitors once that has turned out not to speak HTTP', () => {
  expect(adviceFor('ports: [5222]')).toBe('')
  expect(adviceFor('ports: [5222]', ['web'])).toEndWith(`{publish: ['5222:5222']}`)
  expect(adviceFor('ports: [5222, 5280]', ['web'])).toMatch(
    /x-fnd.port\n.*'5222:5222', '5280:5280'/,
  )
})

test('an entry of publish with swapped numbers gets a warning, and is not suggested again', () => {
  const keys = `ports: ['2222:22'], x-fnd: {publish: ['22:2222']}`
  expect(withWeb(keys).notes).toContain('has 22:2222, which seems swapped')
  expect(adviceFor(keys)).toEndWith(`publish: ['2222:22']`)
  expect(withWeb(`ports: ['2222:22'], x-fnd: {publish: ['2222:22']}`).notes).toBe('')
})

test('a misspelled x-fnd gets a warning, unlike the extensions of other tools', () => {
  expect(withWeb(`x-fdn: {publish: ['2222:22']}`).notes).toContain('did you mean x-fnd?')
  expect(withWeb('x-env: {A: b}').notes).toBe('')
})

test('a database on an unusual port is warned of', () => {
  const compose = `services: {db: {image: 'influxdb:2', x-fnd: {publish: ['8086:8086']}}}`
  expect(read({ 'compose.yaml': compose }).notes).toContain('seems to lead to a database')
})

test('the TCP ports of the file get addresses for tunnels', () => {
  const { fields } = withWeb(`ports: ['127.0.0.1:8001:80', '53:53/udp']`).fn()
  expect(fields.annotations).toMatchObject({ 'fnd-deploy/ports': '80' })
})

test('a service that publishes a port is not taken for a job', () => {
  const { fields } = withWeb(`restart: 'no', command: dnsmasq, x-fnd: {publish: [53/udp]}`).fn()
  expect(fields.run_once).toBeUndefined()
})

test('a dry run lists the published ports', () => {
  const { project } = withWeb(`x-fnd: {publish: ['2222:22']}`)
  expect(describePlannedPublic(project)).toEqual(['published:', '  web  2222/tcp -> 22'])
})

test('a deploy that lacks a file neither opens nor closes a port', () => {
  const { project } = withWeb(`x-fnd: {publish: ['2222:22']}`)
  const publishWith = (stored: object[]) =>
    withDeployedAddresses(project, stored as WireFn[], []).fns[0]?.fields.publish
  expect(publishWith([])).toBeUndefined()
  expect(publishWith([{ name: 'web', annotations: { 'fnd.io/publish': '22:22' } }])).toBe('22:22')
})
