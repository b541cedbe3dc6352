/** Revoking a token ends the tokens that were made with it. */
import { expect, test } from 'bun:test'
import { noticesPreference } from '../../../src/model/warnings/notices.ts'
import { encodeCommand } from '../../../src/store/state/codec.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { aToken } from '../../store/sample.ts'
import { serverOfFile } from './server.ts'

const server = await serverOfFile()

const create = async (name: string, by = server.root): Promise<string> =>
  (await server.ok('POST /fnd/v1/tokens', { name, role: 'admin' }, {}, by)).token
const revoke = async (target: string) =>
  (await server.ok(`DELETE /fnd/v1/tokens/${target}`, undefined, { prefer: noticesPreference }))
    ?.notices
const statusesOf = (...tokens: string[]) =>
  Promise.all(tokens.map(async token => (await server.send(token, 'GET /fnd/v1/whoami')).status))

test('the tokens and join tokens that a token has made end with it, and are listed', async () => {
  const [sam, ada] = [await create('sam'), await create('ada')]
  const desktop = await create('desktop', sam)
  const script = await create('script', desktop)
  const join = await server.ok('POST /fnd/v1/token', {}, {}, script)
  const otherJoin = await server.ok('POST /fnd/v1/token', {}, {}, ada)
  const created = { tokens: ['desktop', 'script'], join_tokens: [join.id] }
  expect((await server.ok('GET /fnd/v1/tokens')).items).toContainEqual(
    expect.objectContaining({ name: 'sam', created }),
  )
  const message = `also revoked what was made with sam: desktop, script, join token ${join.id}`
  expect(await revoke('sam')).toEqual([{ code: 'tokens-revoked', message }])
  expect(await statusesOf(sam, desktop, script, ada)).toEqual([401, 401, 401, 200])
  expect((await server.ok('GET /fnd/v1/join-tokens')).items).toMatchObject([{ id: otherJoin.id }])
  expect((await server.audit('action=token.revoke'))[0]?.summary).toContain('desktop, script')
})

test("kept tokens go to their creator's creator, not to a later token of its name", async () => {
  const lead = await create('lead')
  const ci = await create('ci', await create('kim', lead))
  expect((await server.send(server.root, 'DELETE /fnd/v1/tokens/kim?keep_created=1')).status).toBe(
    400,
  )
  expect(await revoke('kim?keep_created=true')).toMatchObject([{ code: 'tokens-kept' }])
  await create('kim')
  expect(await revoke('kim')).toBeUndefined()
  expect(await statusesOf(ci)).toEqual([200])
  await revoke('lead')
  expect(await statusesOf(ci)).toEqual([401])
})

test('the creators of tokens from before the upgrade are found by name and age', () => {
  using db = new StateDb(':memory:')
  const apply = (command: Command) => {
    const bytes = encodeCommand(command, 13)
    db.apply([{ index: db.appliedIndex + 1, term: 1, kind: 'normal', bytes }])
  }
  const add = (name: string, createdBy: string, createdMs: number) =>
    apply({ type: 'token.create', token: { ...aToken, id: name, name, createdBy, createdMs } })
  apply({ type: 'cluster.version', version: 12 })
  add('of-an-earlier-sam', 'sam', 1)
  add('sam', 'fnd:admin', 2)
  add('desktop', 'sam', 3)
  apply({ type: 'cluster.version', version: 13 })
  // The clock of this token's node is behind.
  add('script', 'desktop', 1)
  apply({ type: 'token.revoke', name: 'sam', keepsCreated: false })
  expect(queriesOf(db.rows).tokens()).toMatchObject([{ name: 'of-an-earlier-sam' }])
})
