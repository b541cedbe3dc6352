import { expect, test } from 'bun:test'
import { memoryLimitOf } from '../../src/console/lib/limits.ts'
import { openServer } from './access/server.ts'

test.each([
  [true, {}, 512],
  [false, {}, Infinity],
  [false, { 'fnd.io/memory-quota': 2048 }, 512],
])('with limit-memory %p and %j, the console shows %p', async (isLimited, annotations, shown) => {
  const server = await openServer()
  await using _ = { [Symbol.asyncDispose]: server.close }
  const own = { 'fnd.io/commands': { web: '' }, 'fnd.io/limit-memory': isLimited }
  const functions = [{ name: 'web', image: 'web:1', memory: 512, annotations: own }]
  await server.ok('POST /fnd/v1/projects', { name: 'shop', annotations, functions })
  const { items } = await server.ok('GET /fnd/v1/fns/search')
  expect(items.map(memoryLimitOf)).toEqual([shown])
})
