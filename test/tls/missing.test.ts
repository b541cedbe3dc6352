import { expect, test } from 'bun:test'
import { inComposeWords } from '../../src/cli/compose/words.ts'
import type { CertificateStatus } from '../../src/tls/health.ts'
import { whyMissing } from '../../src/tls/missing.ts'

const nowMs = 1000
const statusOf = (name: string, facts: Partial<CertificateStatus>): CertificateStatus => ({
  source: 'acme',
  names: [name],
  notBeforeMs: undefined,
  notAfterMs: undefined,
  dueMs: nowMs,
  error: '',
  ...facts,
})
const all = [
  statusOf('*.shop.test', { source: 'file', notAfterMs: nowMs + 1 }),
  statusOf('renewing.test', { notAfterMs: nowMs + 1, error: 'validation failed: 404' }),
  statusOf('expired.test', { source: 'file', notAfterMs: nowMs }),
  statusOf('new.test', {}),
  statusOf('moved.test', { error: 'validation failed: 404' }),
  statusOf('limited.test', { error: 'too many certificates' }),
]

test.each(['www.shop.test', 'renewing.test'])('%s has a certificate', name => {
  expect(whyMissing(name, all, nowMs)).toBeUndefined()
})

test.each([
  ['other.test', 'fnd orders none', '--acme'],
  ['web.shop.localhost', 'no public CA', '--host'],
  ['web.home.arpa', 'no public CA', '--host'],
  ['expired.test', 'has expired', 'replace it'],
  ['new.test', 'in progress', 'DNS record'],
  ['moved.test', 'validation failed: 404', 'when the record changes'],
  ['limited.test', 'too many certificates', 'fnd certs renew limited.test'],
])('%s lacks one, and the hint fits the reason', (name, reason, hint) => {
  expect(whyMissing(name, all, nowMs)).toEqual({
    name,
    reason: expect.stringContaining(reason),
    hint: expect.stringContaining(hint),
  })
})

test('the hint for a name that is not public can be put into the words of a Compose file', () => {
  const { hint = '' } = whyMissing('web.shop.localhost', all, nowMs) ?? {}
  expect(inComposeWords(hint)).toStartWith('set the field x-fnd.host to a public name')
})
