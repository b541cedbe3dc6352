import { expect, test } from 'bun:test'
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { formatRing, type KeyRing, parseRing, withKey } from '../../src/store/key-ring.ts'
import { SecretBox } from '../../src/store/secrets.ts'
import { identityOfSealed } from '../../src/store/state/kinds/secrets/sealed.ts'
import { seeded } from '../seed.ts'
import { temporaryDir } from './sample.ts'

test('any secret decrypts, only for its owner, also after a restart', async () => {
  using dir = temporaryDir()
  const box = new SecretBox(dir.path)
  const again = new SecretBox(dir.path)
  await fc.assert(
    fc.property(fc.string({ unit: 'binary' }), fc.string(), fc.string(), (secret, owner, other) => {
      const encrypted = box.seal(secret, owner)
      expect(again.open(encrypted, owner)).toBe(secret.toWellFormed())
      if (owner.toWellFormed() !== other.toWellFormed()) {
        expect(again.open(encrypted, other)).toBeUndefined()
      }
    }),
    seeded(50),
  )
})

test('a ciphertext that is altered anywhere does not decrypt', () => {
  using dir = temporaryDir()
  const box = new SecretBox(dir.path)
  const encrypted = box.seal('secret', 'owner')
  const bytes = Buffer.from(encrypted.slice(3), 'base64url')
  for (let at = 0; at < bytes.length; at++) {
    const changed = Buffer.from(bytes)
    changed[at] = (changed[at] ?? 0) ^ 1
    expect(box.open(`v1.${changed.toString('base64url')}`, 'owner')).toBeUndefined()
  }
  for (const text of ['', 'v1.', 'v2.aaaa', encrypted.slice(0, 20)]) {
    expect(box.open(text, 'owner')).toBeUndefined()
  }
})

test('a secret encrypts differently each time, but has one local fingerprint', () => {
  using dir = temporaryDir()
  using other = temporaryDir()
  const box = new SecretBox(dir.path)
  expect(box.seal('secret', 'owner')).not.toBe(box.seal('secret', 'owner'))
  expect(box.fingerprint('secret')).toBe(new SecretBox(dir.path).fingerprint('secret'))
  expect(box.fingerprint('secret')).not.toBe(box.fingerprint('secrets'))
  expect(new SecretBox(other.path).fingerprint('secret')).not.toBe(box.fingerprint('secret'))
})

test('the key is created on first use, owner-only; a damaged one is refused', () => {
  using dir = temporaryDir()
  const path = join(dir.path, 'secrets.key')
  const box = new SecretBox(dir.path)
  expect(statSync(path, { throwIfNoEntry: false })).toBeUndefined()
  box.seal('secret', 'owner')
  expect(statSync(path).mode & 0o777).toBe(0o600)
  expect(readFileSync(path, 'utf8')).not.toContain('secret')
  writeFileSync(path, 'short')
  expect(() => new SecretBox(dir.path).seal('secret', 'owner')).toThrow(/secrets.key/)
})

test('the old key cannot read what was re-encrypted, and the new ring reads everything', () => {
  using dir = temporaryDir()
  const box = new SecretBox(dir.path)
  const before = box.seal('secret', 'owner')
  const stolen = new SecretBox(dir.path)
  stolen.exportKey()
  box.adopt(box.nextRing(0, 0))
  const after = box.reseal(before, 'owner') ?? ''
  expect(stolen.open(before, 'owner')).toBe('secret')
  for (const text of [after, after.replace('k1.', 'v1.')]) {
    expect(stolen.open(text, 'owner')).toBeUndefined()
  }
  const restarted = new SecretBox(dir.path)
  expect([before, after].map(text => restarted.open(text, 'owner'))).toEqual(['secret', 'secret'])
  expect(identityOfSealed(after)).toBe(identityOfSealed(before))
  expect(identityOfSealed(box.seal('secret', 'owner'))).not.toBe(identityOfSealed(before))
  expect(statSync(join(dir.path, 'secrets.key')).mode & 0o777).toBe(0o600)
})

test('replaying an earlier rotation does not take a later key away', () => {
  using dir = temporaryDir()
  const box = new SecretBox(dir.path)
  const first = box.nextRing(0, 0)
  box.adopt(first)
  box.adopt(box.nextRing(1, 0))
  const sealed = box.seal('secret', 'owner')
  box.adopt(first)
  expect(new SecretBox(dir.path).open(sealed, 'owner')).toBe('secret')
})

test('a rotation changes only the signatures of what is created later', () => {
  using dir = temporaryDir()
  const box = new SecretBox(dir.path)
  const sign = () => [0, 1_030_000, 1_060_000].map(createdMs => box.fingerprint('url', createdMs))
  const before = sign()
  box.adopt(box.nextRing(0, 1_000_000))
  expect(sign().map((one, at) => one === before[at])).toEqual([true, true, false])
})

test('a full ring fits a join, and gives no time back to the first key', () => {
  const keyOf = (generation: number) => ({
    bytes: Buffer.alloc(32, generation),
    generation,
    signsFromMs: generation && 2e12 + generation,
  })
  let ring: KeyRing = [keyOf(0)]
  for (let generation = 1; generation <= 120; generation++) ring = withKey(ring, keyOf(generation))
  expect(ring.slice(0, 2)).toEqual([keyOf(0), { ...keyOf(72), signsFromMs: 2e12 + 1 }])
  expect(parseRing(formatRing(ring))).toEqual(ring)
  expect(btoa(formatRing(ring)).length).toBeLessThan(10_000)
})
