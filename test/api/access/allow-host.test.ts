/** The network settings that a new app gets, and who may change them. */
import { expect, test } from 'bun:test'
import { readConfig } from '../../../src/config/config.ts'
import type { Check } from '../../../src/health/checks.ts'
import { describeHostRefusal, hostTargets } from '../../../src/model/network/host-access.ts'
import { serverOfFile } from './server.ts'

const server = await serverOfFile({ FND_ALLOW_HOST: ' 5432, Metadata\r' })

const [allowHost, isolated] = ['fnd.io/allow-host', 'fnd.io/isolated']
const defaults = { [allowHost]: '5432,metadata', [isolated]: true }

test('a new app is isolated, and gets the list of FND_ALLOW_HOST', async () => {
  const token = await server.token('ci', 'deploy')
  const created = await server.send(token, 'POST /v2/apps', { name: 'shop' })
  expect(created.body.annotations).toEqual(defaults)
  await server.ok('POST /v1/apps', { app: { name: 'old' } })
  expect((await server.ok('GET /v2/apps?name=old')).items[0].annotations).toMatchObject(defaults)
})

test.each([
  [{ [allowHost]: '', [isolated]: '' }, undefined],
  [{ [isolated]: false }, { ...defaults, [isolated]: false }],
  [{ [allowHost]: 'all' }, { ...defaults, [allowHost]: 'all' }],
])('the request %j replaces the defaults', async (annotations, stored) => {
  const app = await server.ok('POST /v2/apps', { name: crypto.randomUUID(), annotations })
  expect(app.annotations ?? undefined).toEqual(stored)
})

test('only an admin gives an app other access to the host', async () => {
  const token = await server.token('deployer', 'deploy')
  const annotations = { [allowHost]: 'all' }
  const refused = await server.send(token, 'POST /v2/apps', { name: 'blog', annotations })
  expect(refused.status).toBe(403)
  expect(refused.text).toContain('what an app may reach of the host')
  const { id } = await server.ok('POST /v2/apps', {
    name: 'blog',
    annotations: { [allowHost]: '' },
  })
  for (const wanted of ['all', defaults[allowHost]]) {
    const body = { annotations: { [allowHost]: wanted } }
    expect((await server.send(token, `PUT /v2/apps/${id}`, body)).status).toBe(403)
  }
  const read = await server.ok(`PUT /v2/apps/${id}`, { annotations })
  const sentBack = { config: { A: '1' }, annotations: read.annotations }
  expect((await server.send(token, `PUT /v2/apps/${id}`, sentBack)).status).toBe(200)
})

test('fnd doctor lists the apps that are more open than a new one', async () => {
  const annotations = { [allowHost]: 'all', [isolated]: '' }
  await server.ok('POST /v2/apps', { name: 'legacy', annotations })
  await server.ok('POST /v2/apps', { name: 'narrow' })
  const { checks } = await server.ok('GET /fnd/v1/doctor')
  const noteOf = (name: string) => checks.find((check: Check) => check.name === name).note
  for (const name of ['apps with --allow-host all', 'apps that are not isolated']) {
    expect(noteOf(name)).toContain('legacy')
    expect(noteOf(name)).not.toContain('narrow')
  }
  expect(noteOf('apps with --allow-host')).toContain('narrow (5432,metadata)')
})

test.each(['0', '65536', '5432;6379', 'localhost:5432', 'none', '80-90'])('%s is refused', text => {
  expect(hostTargets.parse(text)).toBeUndefined()
  const read = readConfig({}, { FND_DATA: '/nowhere', FND_ALLOW_HOST: text })
  expect(read.ok || read.errors.join()).toContain(`FND_ALLOW_HOST: "${text}" is not`)
})

test('the advised command keeps what the app already has', () => {
  const refusal = { appName: 'shop', isStored: true, allowed: [6379], target: 5432 }
  expect(describeHostRefusal(refusal)).toEndWith('fnd apps update shop --allow-host 6379,5432')
})
