/** Node's counterparts of Bun's APIs must give what Bun gives. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { builtins as bun, type CookieInit } from '../../../src/runtime/builtins.ts'
import { builtins as node } from '../../../src/runtime/on-node/builtins.ts'
import { seeded } from '../../seed.ts'

const name = fc.constantFrom('a', 'b', 'session.id', '__Host-x')
const cookie = fc.record(
  {
    name,
    value: fc.string({ unit: 'grapheme', maxLength: 6 }),
    domain: fc.constantFrom('', 'shop.example'),
    path: fc.constantFrom('', '/', '/a b'),
    expires: fc.constantFrom(new Date(1e12), 2e9, 'Sun, 09 Sep 2001 01:46:40 GMT'),
    maxAge: fc.constantFrom(0, 60, -1),
    secure: fc.boolean(),
    httpOnly: fc.boolean(),
    partitioned: fc.boolean(),
    sameSite: fc.constantFrom('strict', 'lax', 'none'),
  },
  { requiredKeys: ['name', 'value'] },
) as fc.Arbitrary<CookieInit>

test('a cookie has the same line', async () => {
  await fc.assert(
    fc.property(cookie, one => void expect(node.cookieLine(one)).toBe(bun.cookieLine(one))),
    seeded(),
  )
})

test.each([{ name: 'a b' }, { name: 'a=' }, { path: '/; Secure' }, { domain: 'a\r\nb' }])(
  'a cookie with %j is refused',
  field => {
    for (const { cookieLine } of [bun, node])
      expect(() => cookieLine({ name: 'a', value: '', ...field })).toThrow(TypeError)
  },
)

test('a jar has the same cookies after the same changes', async () => {
  const value = fc.constantFrom('', '1', 'a%20b', '%zz', '"q"', ' x=y ', '%C3%A9')
  const pair = fc.oneof(
    fc.tuple(name, value).map(parts => parts.join('=')),
    fc.constantFrom('bare', '=nameless', ''),
  )
  const check = (pairs: string[], changes: CookieInit[]) => {
    const [ofBun, ofNode] = [bun, node].map(({ cookieJar }) => {
      const jar = cookieJar(pairs.join('; '))
      for (const one of changes) jar.set(one)
      return [[...jar], jar.get('a'), jar.has('b'), jar.toSetCookieHeaders()]
    })
    expect(ofNode).toEqual(ofBun)
  }
  await fc.assert(fc.property(fc.array(pair), fc.array(cookie, { maxLength: 3 }), check), seeded())
})

test.each('html css js mjs json txt xml csv pdf png jpg svg ico webp wasm zip unknown'.split(' '))(
  'a file that ends in .%s has the same type',
  extension => expect(node.mediaTypeOf(`a.${extension}`)).toBe(bun.mediaTypeOf(`a.${extension}`)),
)
