/** Which proxies' forwarding headers fnd trusts. */
import { describe, expect, test } from 'bun:test'
import { callerFrom, type ForwardedHeaders, forwardedNames } from '../../src/gateway/forwarded.ts'

const isProxy = (address: string) => address.startsWith('10.')

function seen(said: ForwardedHeaders, peer: string, rules = {}) {
  const { scheme, host, headers } = callerFrom(said, peer, 'inner:8080', {
    isProxy,
    proxyHeaders: forwardedNames,
    publicUrl: '',
    ...rules,
  })
  return { url: `${scheme}://${host}`, from: headers['x-forwarded-for'], headers }
}

describe('a trusted proxy', () => {
  test('supplies the client address and the original URL', () => {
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

  test('may use the Forwarded header instead', () => {
    const forwarded = 'for="[2001:db8::1]:4711";proto=https;host="shop.example:8443", for=10.0.0.2'
    expect(seen({ forwarded }, '10.0.0.1')).toMatchObject({
      url: 'https://shop.example:8443',
      from: '2001:db8::1, 10.0.0.2, 10.0.0.1',
      headers: { forwarded },
    })
  })

  test('may pass on addresses that the client claims, which are dropped', () => {
    const said = { 'x-forwarded-for': '127.0.0.1, 203.0.113.9:5000, 10.0.0.2' }
    expect(seen(said, '10.0.0.1').from).toBe('203.0.113.9, 10.0.0.2, 10.0.0.1')
    expect(seen({}, '10.0.0.1').from).toBe('10.0.0.1')
  })

  test('is trusted only for the headers that it writes', () => {
    const said = {
      'x-forwarded-host': 'forged.example',
      forwarded: 'for=1.1.1.1;proto=https;host=forged.example',
    }
    const proxyHeaders = ['x-forwarded-for', 'x-forwarded-proto']
    expect(seen(said, '10.0.0.1', { proxyHeaders }).headers).toEqual({
      'x-forwarded-for': '10.0.0.1',
      'x-real-ip': '10.0.0.1',
      'x-forwarded-proto': 'http',
      'x-forwarded-host': 'inner:8080',
    })
  })

  test('may append to the values that the caller sent', () => {
    const own = 'for=203.0.113.9;proto=https;host=shop.example'
    const forwarded = `for=10.0.0.5;proto=http;host="forged.example, ${own}`
    expect(seen({ forwarded }, '10.0.0.1')).toMatchObject({
      url: 'https://shop.example',
      from: '203.0.113.9, 10.0.0.1',
      headers: { forwarded: own },
    })
    const said = {
      'x-forwarded-for': '10.0.0.5, 203.0.113.9, 10.0.0.2',
      'x-forwarded-host': 'forged.example, shop.example, inner.example',
    }
    expect(seen(said, '10.0.0.1').url).toBe('http://shop.example')
  })

  test('cannot produce an invalid URL', () => {
    for (const host of ['a/b', 'a b', '', 'user@host', 'x\r\ny']) {
      const said = { 'x-forwarded-host': host, 'x-forwarded-proto': 'javascript' }
      expect(seen(said, '10.0.0.1').url).toBe('http://inner:8080')
    }
  })
})

test('with trusted proxies configured, headers from other addresses are ignored', () => {
  const said = { 'x-forwarded-for': '1.1.1.1', 'x-forwarded-proto': 'https', forwarded: 'for=x' }
  const { url, headers } = seen(said, '203.0.113.9')
  expect(url).toBe('http://inner:8080')
  expect(headers).toEqual({
    'x-forwarded-for': '203.0.113.9',
    'x-real-ip': '203.0.113.9',
    'x-forwarded-proto': 'http',
    'x-forwarded-host': 'inner:8080',
  })
})

test('without trusted proxies, fnd replaces what the client claims', () => {
  const said = { 'x-forwarded-for': '1.1.1.1', 'x-forwarded-proto': 'https' }
  const rules = { isProxy: undefined }
  expect(seen(said, '203.0.113.9', rules)).toMatchObject({
    url: 'http://inner:8080',
    from: '203.0.113.9',
    headers: { 'x-forwarded-proto': 'http' },
  })
})

test('a caller that uses the public host gets the scheme of the public URL', () => {
  const publicUrl = 'https://Inner:8080'
  expect(seen({}, '203.0.113.9', { isProxy: undefined, publicUrl }).url).toBe('https://inner:8080')
  expect(seen({}, '203.0.113.9', { publicUrl: 'https://other' }).url).toBe('http://inner:8080')
})
