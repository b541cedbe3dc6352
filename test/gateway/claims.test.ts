import { expect, test } from 'bun:test'
import { type CallerRules, callerFrom } from '../../src/gateway/forwarded.ts'
import { IncomingHead } from '../../src/gateway/request-headers.ts'

const [peer, listed, claimed] = ['10.0.0.1', '192.0.2.1', '192.0.2.2']
const sent = {
  'x-forwarded-for': listed,
  'x-real-ip': claimed,
  'true-client-ip': claimed,
  'x-forwarded-port': '8443',
  forwarded: 'for=a',
}
const isProxy = (address: string): boolean => address === peer

test.each<[string, Partial<CallerRules>, (string | undefined)[]]>([
  ['a visitor', {}, [peer, peer, undefined, undefined]],
  ['a visitor beside a proxy', { isProxy: () => false }, [peer, peer, undefined, undefined]],
  ['a trusted proxy', { isProxy }, [listed, listed, '8443', undefined]],
  [
    'a proxy that sets X-Real-IP',
    { isProxy, proxyHeaders: ['x-real-ip'] },
    [claimed, claimed, '8443', undefined],
  ],
  ['a sibling', { isSibling: true }, [claimed, claimed, '8443', 'for=a']],
])('the headers that an app gets from %s', (_, own, expected) => {
  const rules = { isProxy: undefined, proxyHeaders: ['x-forwarded-for'], publicUrl: '', ...own }
  const head = new IncomingHead(new Headers(sent))
  head.forward(callerFrom(head.forwarded ?? {}, peer, 'shop.example', rules))
  const { fields } = head
  const names = ['x-real-ip', 'true-client-ip', 'x-forwarded-port', 'forwarded']
  expect(names.map(name => fields.find((_, at) => fields[at - 1] === name))).toEqual(expected)
})

test.each([
  ['proxy-client-ip', [peer]],
  ['wl-proxy-client-ip', [peer]],
  ['x-appengine-user-ip', [peer]],
  ['cloudfront-viewer-address', []],
  ['x-forwarded-user', []],
  ['x-forwarded_user', []],
  ['x-original-url', []],
])('a visitor cannot claim an address with %s', (name, expected) => {
  const rules = { isProxy: undefined, proxyHeaders: [], publicUrl: '' }
  const head = new IncomingHead(new Headers({ [name]: claimed }))
  head.forward(callerFrom(head.forwarded ?? {}, peer, 'shop.example', rules))
  expect(head.fields.filter((_, at) => head.fields[at - 1] === name)).toEqual(expected)
})

test('a trusted proxy may send any X-Forwarded- header except the prefix', () => {
  const rules = { isProxy, proxyHeaders: [], publicUrl: '' }
  const given = { 'x-forwarded-user': 'ada', 'x-forwarded-prefix': '/other' }
  const head = new IncomingHead(new Headers(given))
  head.forward(callerFrom(head.forwarded ?? {}, peer, 'shop.example', rules))
  expect(head.fields).toContain('ada')
  expect(head.fields).not.toContain('/other')
})
