/** Which code has to wait until every node is upgraded. */
import { expect, test } from 'bun:test'
import { bundleFeatures } from '../../src/store/bundles/features.ts'

test.each([
  ['export default { async scheduled(controller: Controller): Promise<void> {} }', true],
  ['export default { queue(batch, env) {} }', true],
  ['export function scheduled(event) {}', false],
  ['export default batch => { jobs.queue(batch, {}); enqueue(batch, {}) }', false],
])('%p needs command version 6: %p', (code, isNew) => {
  const manifest = { version: 1, kind: 'module', entry: 'main.ts', traced: true } as const
  const scripts = new Map([['main.ts', code]])
  const features = bundleFeatures({ manifest, scripts, hasLinks: false })
  expect(features.some(({ since }) => since === 6)).toBe(isNew)
})
