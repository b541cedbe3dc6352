import { expect, test } from 'bun:test'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { withoutSignatures } from '../../src/access-log/entry.ts'
import { openFileSink } from '../../src/access-log/sinks.ts'
import { scratchDir } from '../files.ts'

const dir = scratchDir()

const id = '01KAB3D5Y00000000000000012'

test.each([
  ['/t/shop@v7-0123456789abcdef/pay', '/t/shop@v7/pay'],
  [`/invoke/${id}%40v7%2D0123456789abcdef`, `/invoke/${id}@v7`],
  [`/fnd/v1/calls/${id}.c2ln-_/response`, `/fnd/v1/calls/${id}/response`],
  [`/fnd/v1/calls/${id}%2ec2ln`, `/fnd/v1/calls/${id}`],
  ['/t/shop/a%41%20b.txt', '/t/shop/a%41%20b.txt'],
])('the path %s is logged as %s', (path, logged) => {
  expect(withoutSignatures(path)).toBe(logged)
})

test('the file is rotated, and four older ones are kept', async () => {
  await expect(openFileSink(dir)).rejects.toThrow('it is not a regular file')
  const sink = await openFileSink(join(dir, 'access.log'), 2)
  for (const line of '0123456789abc') await sink(Buffer.from(line))
  const texts = readdirSync(dir)
    .sort()
    .map(name => readFileSync(join(dir, name), 'utf8'))
  expect(texts).toEqual(['c', 'ab', '89', '67', '45'])
})
