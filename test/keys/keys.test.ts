/** The orders in which a rotation and other changes can reach the log, on a real store. */

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { systemClock } from '../../src/base/time/clock.ts'
import { proposeSealed, resealAll, surveySealed } from '../../src/keys/reseal.ts'
import { ownerOfLogin } from '../../src/model/objects.ts'
import { offsiteSecretsOwner } from '../../src/model/offsite.ts'
import { webhookUrlOwner } from '../../src/model/warnings/webhook.ts'
import { SecretBox } from '../../src/store/secrets.ts'
import { commandVersion } from '../../src/store/state/codec.ts'
import type { Command } from '../../src/store/state/commands.ts'
import { ownerOfRedisPassword } from '../../src/store/state/kinds/redis.ts'
import { sealedColumns, sealedTables } from '../../src/store/state/kinds/secrets/sealed.ts'
import { ownerOfSecret } from '../../src/store/state/kinds/secrets/secrets.ts'
import { tablesSql } from '../../src/store/state/kinds.ts'
import { accountKeyOwner, keyOwner } from '../../src/tls/stored.ts'
import { aJoin, anApp, type LoneStore, openAlone, temporaryDir } from '../store/sample.ts'

let dir: ReturnType<typeof temporaryDir>
let store: LoneStore
let box: SecretBox
const { signal } = new AbortController()
const scope = { appId: 'a', fnId: '' }

beforeEach(async () => {
  dir = temporaryDir()
  store = await openAlone({ dataDir: dir.path, onFatal: error => expect.unreachable(error) })
  box = new SecretBox(dir.path)
  await run({ type: 'cluster.version', version: commandVersion })
  await run({ type: 'app.create', app: anApp('a') })
})
afterEach(async () => {
  await store[Symbol.asyncDispose]()
  dir[Symbol.dispose]()
})

async function run(command: Command): Promise<string> {
  const outcome = await store.state.propose(command)
  return outcome.ok ? 'ok' : outcome.code
}

function setting(names: readonly string[], value: string): Command {
  const set = names.map(name => [name, box.seal(value, ownerOfSecret(scope, name))])
  return { type: 'secrets.update', ...scope, atMs: 1, set: Object.fromEntries(set), unset: [] }
}

function oneOfEach(): Command[] {
  const key = { appId: 'a', host: 'h' }
  const login = { ...key, username: 'u', sealed: box.seal('p', ownerOfLogin(key)), updatedMs: 1 }
  const sealed = box.seal('p', ownerOfRedisPassword('a'))
  return [
    setting(
      Array.from({ length: 100 }, (_, at) => `K${at}`),
      'value',
    ),
    { type: 'registry.set', login },
    {
      type: 'offsite.enable',
      sealed: box.seal('o', offsiteSecretsOwner),
      settings: {
        url: 's3://b',
        endpoint: 'http://127.0.0.1:1',
        region: 'r',
        everyMs: 1,
        clusterId: 'c',
        setMs: 1,
      },
    },
    { type: 'webhook.set', setMs: 1, sealed: box.seal('u', webhookUrlOwner) },
    { type: 'redis.enable', appId: 'a', atMs: 1, sealed, generation: 'g' },
    { type: 'certificate.set', name: 'n', patch: { sealedKey: box.seal('k', keyOwner('n')) } },
    { type: 'acme.account', directory: 'd', sealedKey: box.seal('k', accountKeyOwner('d')) },
  ]
}

async function rotate(): Promise<void> {
  box.adopt(box.nextRing(0, 0))
  expect(await run({ type: 'secrets-key.rotate', generation: 1, wrapped: '' })).toBe('ok')
}

async function expectAllUnderNewKey(): Promise<void> {
  const all = sealedTables.flatMap(table => store.state.sealedPage(table, [], 1000))
  expect(all.map(({ sealed }) => sealed.slice(0, 3))).toEqual(Array(106).fill('k1.'))
  expect(
    await surveySealed({ clock: systemClock, state: store.state, secrets: box }, signal),
  ).toMatchObject({ readable: 106 })
}

test('every encrypted column is known to the rotation', () => {
  const found = tablesSql.split('CREATE TABLE IF NOT EXISTS ').flatMap(sql => {
    return Array.from(sql.matchAll(/\bsealed\w*/g), ([column]) => `${sql.split(' ')[0]} ${column}`)
  })
  const known = sealedTables.map(table => `${table} ${sealedColumns[table].column}`)
  expect(found.sort()).toEqual(known.sort())
})

test('a pass that was interrupted is finished by the next', async () => {
  for (const command of oneOfEach()) await run(command)
  await rotate()
  const stopping = new AbortController()
  const propose = (command: Command) => store.state.propose(command).finally(() => stopping.abort())
  await expect(
    resealAll(
      { clock: systemClock, state: { ...store.state, propose }, secrets: box },
      1,
      stopping.signal,
    ),
  ).rejects.toThrow()
  expect(store.state.secretsKey()?.isComplete).toBe(false)
  await resealAll({ clock: systemClock, state: store.state, secrets: box }, 1, signal)
  expect(store.state.secretsKey()?.isComplete).toBe(true)
  await expectAllUnderNewKey()
})

test('a value that a rotation overtakes is refused, and stored under the new key', async () => {
  const late = oneOfEach()
  await rotate()
  for (const command of late) {
    expect(await run(command)).toBe('secrets-key-replaced')
    expect((await proposeSealed(box, command, store.state.propose)).ok).toBe(true)
  }
  await expectAllUnderNewKey()
})

test('re-encrypting does not undo a change that overtakes it', async () => {
  await run(setting(['A', 'B'], 'old'))
  await rotate()
  const propose = async (command: Command) => {
    await run({ ...setting(['A'], 'new'), unset: ['B'] } as Command)
    return store.state.propose(command)
  }
  await resealAll(
    { clock: systemClock, state: { ...store.state, propose }, secrets: box },
    1,
    signal,
  )
  const rows = store.state.secrets(scope)
  expect(rows.map(row => box.open(row.sealed, ownerOfSecret(row, row.name)))).toEqual(['new'])
  expect(await run({ type: 'secrets-key.rotate', generation: 1, wrapped: '' })).toBe(
    'rotation-conflict',
  )
})

test('what a lagging node accepted with a replaced token is refused', async () => {
  const ids = { id: 'admin:c:new', previousId: 'admin:c:old' }
  const rotation = {
    type: 'admin-token.rotate',
    ...ids,
    wrapped: '',
    atMs: 0,
    graceMs: 10,
  } as const
  await run(rotation)
  const texts = { actor: '', address: '', action: '', app: '', object: '', summary: '' }
  const record = { ...texts, nodeId: 1, recordsMax: 9, daysMax: 9 }
  const change = (tokenId: string, atMs: number) =>
    run({ type: 'audit.record', audit: { ...record, tokenId, atMs } })
  expect(await change(ids.previousId, 9)).toBe('ok')
  expect(await change(ids.previousId, 10)).toBe('token-invalid')
  expect(await change(ids.id, 10)).toBe('ok')
  expect(await change('admin:restored:any', 10)).toBe('ok')
  expect(await run({ ...rotation, id: 'admin:c:other' })).toBe('rotation-conflict')

  const join = (admission: { epoch: number; tokenId?: string }) =>
    run({ type: 'node.join', ...aJoin('u'), admission })
  expect(await join({ epoch: 0 })).toBe('token-invalid')
  expect(await join({ epoch: 1, tokenId: 'revoked' })).toBe('token-invalid')
  expect(await join({ epoch: 1 })).toBe('ok')
})
