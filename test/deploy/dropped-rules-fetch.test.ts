/** A node that lacks a version's code fetches it before it lets that become public. */
import { expect, mock, test } from 'bun:test'
import {
  fetchPublishedBundles,
  keepsDroppedRulesClosed,
} from '../../src/api/rules/dropped-rules.ts'
import type { Facts } from '../../src/api/rules/rule.ts'
import { FndError } from '../../src/base/errors.ts'
import { makeVersionAt, versionSuffix } from '../../src/gateway/version-url.ts'
import type { FnRoute } from '../../src/store/state/state.ts'
import type { Transition } from '../../src/store/state/transition.ts'

const stateOf = (annotations: object) => ({
  app: { name: 'club', annotations: {} },
  fn: { name: 'www', image: 'bundle:code', annotations },
  canaries: () => [],
})
const change = { before: stateOf({ 'fnd.io/private': 'true' }), after: stateOf({}), steps: [] }
const opening = { fns: [change] } as unknown as Transition

async function openWith(ensure: () => Promise<object>): Promise<void> {
  let bundle: object | undefined
  const bundles = { get: () => bundle, ensure: async () => (bundle = await ensure()) }
  const facts = { bundles } as unknown as Facts
  await fetchPublishedBundles([opening], facts)
  keepsDroppedRulesClosed(opening, facts)
}

test('the rule in the code of another node counts', async () => {
  const bundle = { manifest: { droppedRule: { file: '.htaccess' } } }
  await expect(openWith(async () => bundle)).rejects.toThrow('would be public: .htaccess')
})

test('the URL of an earlier version waits for its code, and that of a canary does not', () => {
  const signer = { fingerprint: () => 'tag' }
  const route = { ...stateOf({}), versionMs: 0 } as unknown as FnRoute
  const fetch = mock(async () => {})
  const code = { isLocal: () => false, hasDroppedRule: () => false, fetch }
  const versionAt = makeVersionAt(signer, { byId: () => route, numberOf: () => 2 }, code)
  const open = (version: number) => versionAt(route, versionSuffix(signer, '', version, 0))
  expect(open(3)).toBe(route)
  expect(() => open(1)).toThrow('still fetching')
  expect(fetch).toHaveBeenCalledTimes(1)
})

test('unreachable code stays closed, but code that no node has is no obstacle', async () => {
  const unreachable = new FndError('bundle-unreachable')
  await expect(openWith(() => Promise.reject(unreachable))).rejects.toBe(unreachable)
  await openWith(() => Promise.reject(new FndError('bundle-not-found')))
})
