import { expect, test } from 'bun:test'
import { filesOfStep } from '../../../src/cluster/files/references.ts'

test('the wanted version of mounted folders waits for its bundles to reach a majority', () => {
  const source = { volume: 'v', subpath: '', service: 'f', target: '/v', covered: [] }
  const sources = ['one', 'two'].map(bundle => ({ ...source, bundle }))
  expect(filesOfStep({ type: 'files.set', appId: 'a', sources })).toEqual([
    { kind: 'bundle', hash: 'one' },
    { kind: 'bundle', hash: 'two' },
  ])
})
