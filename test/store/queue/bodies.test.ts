import { expect, test } from 'bun:test'
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { Bodies } from '../../../src/store/queue/bodies.ts'
import { temporaryDir } from '../sample.ts'

const content = Buffer.from('a long body')
const hash = createHash('sha256').update(content).digest('hex')

async function* inPieces(): AsyncGenerator<Uint8Array> {
  yield content.subarray(0, 3)
  yield content.subarray(3)
}

async function textOf(bodies: Bodies): Promise<string> {
  return Buffer.concat(await Array.fromAsync(bodies.read(hash))).toString()
}

test('a body is stored once, under its hash', async () => {
  using dir = temporaryDir()
  const bodies = new Bodies(dir.path, () => false)
  expect(bodies.touch(hash)).toBe(false)
  expect(await bodies.put(inPieces(), 100)).toEqual({ hash, bytes: content.length })
  expect(await bodies.put(inPieces(), 100)).toEqual({ hash, bytes: content.length })
  expect(await textOf(bodies)).toBe('a long body')
  expect([bodies.touch(hash), bodies.sizeOf(hash)]).toEqual([true, content.length])
  expect(bodies.sizeOf('../lock.db')).toBeUndefined()
})

test('a body that is too long, or fails its check, leaves nothing', async () => {
  using dir = temporaryDir()
  const bodies = new Bodies(dir.path, () => false)
  await expect(bodies.put(inPieces(), 5)).rejects.toMatchObject({ code: 'request-too-large' })
  const refuse = () => {
    throw new Error('refused')
  }
  await expect(bodies.put(inPieces(), 100, refuse)).rejects.toThrow('refused')
  expect(readdirSync(dir.path, { recursive: true })).toEqual(['drafts'])
})

test('bodies that no call needs are removed after a while', async () => {
  using dir = temporaryDir()
  const used = new Set([hash])
  const bodies = new Bodies(dir.path, name => used.has(name))
  await bodies.put(inPieces(), 100)
  const path = join(dir.path, hash)
  utimesSync(path, 1, 1)
  await bodies.collect(1000)
  expect(existsSync(path)).toBe(true)
  used.clear()
  expect(bodies.touch(hash)).toBe(true)
  await bodies.collect(1000)
  expect(existsSync(path)).toBe(true)
  utimesSync(path, 1, 1)
  await bodies.collect(1000)
  expect(existsSync(path)).toBe(false)
})
