import { beforeEach, expect, test } from 'bun:test'
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Authorizer } from '../../src/api/auth.ts'
import { ensureAdminToken } from '../../src/keys/token-file.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()
let dir: string
beforeEach(() => {
  dir = tree()
})

test('the first start creates a 32-byte token that only its owner can read', () => {
  const token = ensureAdminToken(dir)
  expect(Buffer.from(token, 'base64url')).toHaveLength(32)
  expect(readFileSync(join(dir, 'admin.token'), 'utf8')).toBe(`${token}\n`)
  expect(statSync(join(dir, 'admin.token')).mode & 0o777).toBe(0o600)
  expect(readdirSync(dir)).toEqual(['admin.token'])
})

test('later starts keep the token, also one that the operator wrote', () => {
  const token = ensureAdminToken(dir)
  expect(ensureAdminToken(dir)).toBe(token)
  writeFileSync(join(dir, 'admin.token'), 'set by the operator\n'.replaceAll(' ', '-'))
  expect(ensureAdminToken(dir)).toBe('set-by-the-operator')
})

test('an unusable token stops the start, and the message says what to do', () => {
  for (const text of ['', 'short\n', 'with spaces in the middle of it']) {
    writeFileSync(join(dir, 'admin.token'), text)
    expect(() => ensureAdminToken(dir)).toThrow(/admin\.token holds no usable token.*Remove it/)
  }
})

test('the authorizer returns the identity of the caller', () => {
  const options = { jwtKey: '', publicUrl: '', corsOrigins: [] }
  const requestWith = (headers: Record<string, string>) => new Request('http://x/', { headers })
  const withToken = new Authorizer({ ...options, adminToken: 'secret' })
  const admin = requestWith({ authorization: 'Bearer secret' })
  expect(withToken.authorize(admin)).toEqual({ name: 'fnd:admin', role: 'admin' })
  expect(withToken.identify(requestWith({ authorization: 'Bearer wrong' }))).toBeUndefined()
  const withoutToken = new Authorizer({ ...options, adminToken: undefined })
  expect(withoutToken.authorize(requestWith({ host: 'localhost' }))).toEqual({
    name: 'fnd:local',
    role: 'admin',
  })
  expect(withoutToken.identify(requestWith({ host: 'example.com' }))).toBeUndefined()
})
