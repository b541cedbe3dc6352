import { expect, test } from 'bun:test'
import { memoryLimitOf } from '../../src/console/lib/limits.ts'
import { commandVersion } from '../../src/store/state/codec.ts'
import { openApi } from './harness.ts'

test.each([
  [true, {}, 512],
  [false, {}, Infinity],
  [false, { 'fnd.io/memory-quota': 2048 }, 512],
])('with limit-memory %p and %j, the console shows %p', async (isLimited, annotations, shown) => {
  await using api = await openApi()
  await api.store.state.propose({ type: 'cluster.version', version: commandVersion })
  const own = { 'fnd.io/commands': { web: '' }, 'fnd.io/limit-memory': isLimited }
  const functions = [{ name: 'web', image: 'web:1', memory: 512, annotations: own }]
  await api.call('POST', '/fnd/v1/projects', { name: 'shop', annotations, functions })
  const { body } = await api.call('GET', '/fnd/v1/fns/search')
  expect(body.items.map(memoryLimitOf)).toEqual([shown])
})
