/** The rules for claiming a published port. The services are stopped. */
import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { freePort } from '../../launcher.ts'
import { serverOfFile, tarOf } from './server.ts'

const server = await serverOfFile()

const local = (port: number | string, target = 22): string => `127.0.0.1:${port}:${target}`

async function createApp(name: string) {
  const { id } = await server.ok('POST /v2/apps', { name })
  const token = await server.token(`${name}-ci`, 'deploy', name)
  const annotationsOf = (publish: string, more = {}) => ({
    'fnd.io/commands': { web: '' },
    'fnd.io/any-port': true,
    'fnd.io/stopped-at': 1,
    'fnd.io/publish': publish,
    ...more,
  })
  const create = (fnName: string, publish: string, by = server.root, more = {}) => {
    const body = { app_id: id, name: fnName, image: 'box:1' }
    const annotations = annotationsOf(publish, more)
    return server.send(by, 'POST /v2/fns', { ...body, annotations }, { prefer: 'notices' })
  }
  return { id, token, create }
}

function update(fn: { body: { id: string } }, publish: string, by = server.root) {
  return server.send(by, `PUT /v2/fns/${fn.body.id}`, {
    annotations: { 'fnd.io/publish': publish },
  })
}

test('a deployer needs an allowed range for a new port, and keeps those of its app', async () => {
  const { id, token, create } = await createApp('shop')
  const [given, allowed] = [await freePort(), await freePort()]
  const refused = await create('git', local(given), token)
  expect(refused.status).toBe(403)
  expect(refused.text).toContain(`fnd apps update shop --allow-ports ${given}`)
  const git = await create('git', local(given))
  expect((await update(git, local(given, 2222), token)).status).toBe(200)
  for (const wider of [`${given}:22`, `${local(given)}/udp`, local(allowed)])
    expect((await update(git, wider, token)).status).toBe(403)

  const range = { annotations: { 'fnd.io/allow-ports': `${allowed}-${allowed + 1}` } }
  expect((await server.send(token, `PUT /v2/apps/${id}`, range)).status).toBe(403)
  await server.ok(`PUT /v2/apps/${id}`, range)
  expect((await update(git, local(allowed + 1), token)).status).toBe(200)
  expect((await update(git, local(given), token)).status).toBe(403)
})

test("a port belongs to one service, whose name another app's token does not learn", async () => {
  const [first, second] = [await createApp('owner'), await createApp('second')]
  const port = await freePort()
  const owner = await first.create('git', local(port))
  await server.ok(`PUT /v2/apps/${second.id}`, { annotations: { 'fnd.io/allow-ports': `${port}` } })
  expect((await first.create('twin', `${port}:22`)).text).toContain('owner/git publishes it')
  const hidden = await second.create('git', local(port), second.token)
  expect([hidden.status, hidden.text.includes('owner')]).toEqual([409, false])
  expect((await second.create('dns', `${local(port)}/udp`)).status).toBe(200)
  await update(owner, '')
  expect((await second.create('git', local(port), second.token)).status).toBe(200)
})

test('a node refuses its own ports, taken ones and addresses that nobody has', async () => {
  const { create } = await createApp('taken')
  const port = await freePort()
  const other = createServer()
  await once(other.listen(port, '127.0.0.1'), 'listening')
  const refusals = {
    [local(port)]: 'another program listens on it on node ',
    [local(new URL(server.url).port)]: 'fnd itself uses it',
    [local(61_000)]: 'fnd uses the TCP ports from 61000 on',
    [`192.0.2.1:${port + 1}:22`]: 'no node has that address',
  }
  for (const [publish, reason] of Object.entries(refusals))
    expect((await create('git', publish)).text).toContain(reason)
  other.close()
})

test('only a service that keeps running can publish', async () => {
  const { id, create } = await createApp('kinds')
  const publish = local(await freePort())
  const job = await create('job', publish, server.root, { 'fnd.io/run-once': true })
  const { hash, image, bytes } = await tarOf('hello')
  await server.ok(`PUT /fnd/v1/bundles/${hash}`, bytes)
  const body = { app_id: id, name: 'fn', image, annotations: { 'fnd.io/publish': publish } }
  for (const { text } of [job, await server.send(server.root, 'POST /v2/fns', body)])
    expect(text).toContain('it is not a service with a start command that keeps running')
})

test.each([
  ['db', 5432, {}, 'seems to lead to a database'],
  ['admin', 80, { 'fnd.io/private': true }, 'fnd asks for no token'],
  ['mail', 25, {}, 'relays mail for anyone'],
])('publishing %s warns, unless the port is on loopback', async (name, target, more, warning) => {
  const { create } = await createApp(name)
  const port = await freePort()
  expect((await create('open', `${port}:${target}`, server.root, more)).text).toContain(warning)
  const quiet = await create('local', local(port + 1, target), server.root, more)
  expect([quiet.status, quiet.text.includes(warning)]).toEqual([200, false])
})
