/** Rotation of the admin token, and the routes of join tokens, on one node. */
import { expect, test } from 'bun:test'
import jwt from 'jsonwebtoken'
import { until } from '../../until.ts'
import { serverOfFile } from './server.ts'

const server = await serverOfFile()
let admin = server.root

const rotateLine = 'POST /fnd/v1/rotate/admin-token'
const ok = (line: string, body?: object) => server.ok(line, body, {}, admin)
const statusOf = async (token: string) => (await server.send(token, 'GET /v1/apps')).status

/** Returns the old token. */
async function rotate(body = {}): Promise<string> {
  const old = admin
  admin = (await ok(rotateLine, body)).token
  return old
}

/** `ended` resolves when the stream of logs is over. */
async function follow(token: string) {
  const headers = { authorization: `Bearer ${token}` }
  const response = await fetch(`${server.url}/fnd/v1/logs?follow=true`, { headers })
  expect(response.status).toBe(200)
  return { ended: response.text().catch(() => '') }
}

test('the old token, its JWTs and its streams end; named tokens stay', async () => {
  const named = (await ok('POST /fnd/v1/tokens', { name: 'ci', role: 'read' })).token
  const signed = jwt.sign({}, admin)
  expect(await statusOf(signed)).toBe(200)
  const { ended } = await follow(admin)
  const old = await rotate()
  const tokens = [old, signed, admin, jwt.sign({}, admin), named]
  expect(await Promise.all(tokens.map(statusOf))).toEqual([401, 401, 200, 200, 200])
  await ended
})

test('a grace period ends at its time, or with the next rotation', async () => {
  const first = await rotate({ grace_s: 3600 })
  expect([await statusOf(first), await statusOf(jwt.sign({}, first))]).toEqual([200, 200])
  await server.ok('POST /v2/apps', { name: 'in-grace' }, {}, first)
  const { ended } = await follow(admin)
  const second = await rotate({ grace_s: 1 })
  expect(await statusOf(first)).toBe(401)
  await ended
  await until(async () => (await statusOf(second)) === 401)
})

test('a session of the console ends with the admin token that signed it', async () => {
  const signIn = async (token: string): Promise<string> => {
    const { url } = await server.ok('POST /fnd/v1/sessions/links', {}, {}, token)
    return (await ok('POST /fnd/v1/sessions', { code: url.split('#login=')[1] })).token
  }
  const ofNamed = await signIn(
    (await ok('POST /fnd/v1/tokens', { name: 'ada', role: 'read' })).token,
  )
  const { ended } = await follow(ofNamed)
  const inGrace = await rotate({ grace_s: 3600 })
  const sessions = [ofNamed, await signIn(inGrace), await signIn(admin)]
  expect(await Promise.all(sessions.map(statusOf))).toEqual([200, 200, 200])
  await rotate({ grace_s: 3600 })
  expect(await Promise.all(sessions.map(statusOf))).toEqual([401, 401, 200])
  await ended
})

test('bad input changes nothing', async () => {
  const tokens = [admin, 'short', `fndt_${'a'.repeat(64)}`, 'a b'.repeat(20)]
  const graces = [-1, 0.5, 31 * 86_400, '1h']
  const bodies = [
    ...tokens.map(token => ({ token })),
    ...graces.map(grace_s => ({ grace_s })),
    { grace: 60 },
  ]
  for (const body of bodies) {
    const { status, body: error } = await server.send(admin, rotateLine, body)
    expect([status, error.field]).toEqual([400, Object.keys(body)[0]])
  }
})

test('join tokens are listed and revoked, and all of it is audited without a secret', async () => {
  const [one, two] = [await ok('POST /fnd/v1/token'), await ok('POST /fnd/v1/token')]
  const list = async () => (await ok('GET /fnd/v1/join-tokens')).items
  expect(await list()).toHaveLength(2)
  await ok(`DELETE /fnd/v1/join-tokens/${one.id}`)
  expect(await list()).toMatchObject([{ id: two.id, created_by: 'fnd:admin', uses: 0 }])
  expect((await server.send(admin, `DELETE /fnd/v1/join-tokens/${one.id}`)).status).toBe(404)
  await rotate()
  expect(await list()).toEqual([])
  const { items } = await ok('GET /fnd/v1/audit?per_page=4')
  expect(items).toMatchObject([
    { action: 'admin-token.rotate', summary: 'no grace period, all join tokens revoked' },
    { action: 'join-token.revoke', object: one.id },
    { action: 'join-token.create', object: two.id },
    { action: 'join-token.create', object: one.id },
  ])
  for (const secret of [admin, one.token]) expect(JSON.stringify(items)).not.toContain(secret)
})
