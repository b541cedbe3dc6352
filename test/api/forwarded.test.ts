/** Which proxies' forwarding headers fnd trusts. */
import { describe, expect, test } from 'bun:test'
import { callerFrom, type ForwardedHeaders } from '../../src/api/forwarded.ts'

const isProxy = (address: string) => address.startsWith('10.')

function seen(said: ForwardedHeaders, peer: string, rules = {}) {
  const { scheme, host, headers } = callerFrom(said, peer, 'inner:8080', {
    isProxy,
    publicUrl: '',
    ...rules,
  })
  return { url: `${scheme}://${host}`, from: headers['x-forwarded-for'], headers }
}

describe('a proxy that the operator named', () => {
  test('says who calls, and which address was typed', () => {
    const said = {
      'x-forwarded-for': '203.0.113.9',
      'x-forwarded-proto': 'https',
      'x-forwarded-host': 'shop.example',
    }
    expect(seen(said, '10.0.0.1')).toMatchObject({
      url: 'https://shop.example',
      from: '203.0.113.9, 10.0.0.1',
    })
  })

  test('says so in the newer header too', () => {
    const forwarded = 'for="[2001:db8::1]:4711";proto=https;host="shop.example:8443", for=10.0.0.2'
    expect(seen({ forwarded }, '10.0.0.1')).toMatchObject({
      url: 'https://shop.example:8443',
      from: '2001:db8::1, 10.0.0.2, 10.0.0.1',
      headers: { forwarded },
    })
  })

  test('passes on what a caller claims, which is left out', () => {
    const said = { 'x-forwarded-for': '127.0.0.1, 203.0.113.9:5000, 10.0.0.2' }
    expect(seen(said, '10.0.0.1').from).toBe('203.0.113.9, 10.0.0.2, 10.0.0.1')
    expect(seen({}, '10.0.0.1').from).toBe('10.0.0.1')
  })

  test('cannot make a URL that is none', () => {
    for (const host of ['a/b', 'a b', '', 'user@host', 'x\r\ny']) {
      const said = { 'x-forwarded-host': host, 'x-forwarded-proto': 'javascript' }
      expect(seen(said, '10.0.0.1').url).toBe('http://inner:8080')
    }
  })
})

test('any other address is not believed where proxies are named', () => {
  const said = { 'x-forwarded-for': '1.1.1.1', 'x-forwarded-proto': 'https', forwarded: 'for=x' }
  const { url, headers } = seen(said, '203.0.113.9')
  expect(url).toBe('http://inner:8080')
  expect(headers).toEqual({
    'x-forwarded-for': '203.0.113.9',
    'x-forwarded-proto': 'http',
    'x-forwarded-host': 'inner:8080',
  })
})

test('where none is named, claims stand before the fact and change no URL', () => {
  const said = { 'x-forwarded-for': '1.1.1.1', 'x-forwarded-proto': 'https' }
  const rules = { isProxy: undefined }
  expect(seen(said, '203.0.113.9', rules)).toMatchObject({
    url: 'http://inner:8080',
    from: '1.1.1.1, 203.0.113.9',
    headers: { 'x-forwarded-proto': 'https' },
  })
})

test('a caller who uses the public address used its scheme', () => {
  const publicUrl = 'https://Inner:8080'
  expect(seen({}, '203.0.113.9', { isProxy: undefined, publicUrl }).url).toBe('https://inner:8080')
  expect(seen({}, '203.0.113.9', { publicUrl: 'https://other' }).url).toBe('http://inner:8080')
})
