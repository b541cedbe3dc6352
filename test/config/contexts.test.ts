import { expect, test } from 'bun:test'
import { contextName, loginUrl } from '../../src/cli/develop/contexts/login.ts'
import { type ContextFlags, selectServer } from '../../src/config/client/contexts.ts'

const stored = {
  current: 'prod',
  contexts: [
    { name: 'prod', url: 'https://prod', token: 'p' },
    { name: 'test', url: 'https://test', token: 't' },
  ],
}
const local = 'http://127.0.0.1:8080 undefined'

function select(flags: ContextFlags, env: Record<string, string>): string {
  const { url, token, context } = selectServer(flags, env, () => stored)
  return `${url} ${token ?? context?.token}`
}

test.each<[ContextFlags, Record<string, string>, string]>([
  [{}, {}, 'https://prod p'],
  [{}, { FND_CONTEXT: 'test' }, 'https://test t'],
  [{ context: 'prod' }, { FND_CONTEXT: 'test' }, 'https://prod p'],
  [{ context: 'local' }, {}, local],
  [{}, { FND_DATA: '/var/lib/fnd' }, local],
  [{}, { FND_TOKEN: 'e' }, 'https://prod e'],
  [{}, { FND_URL: 'https://other' }, 'https://other undefined'],
  [{ url: 'https://other' }, { FND_CONTEXT: 'test' }, 'https://other undefined'],
  [{ url: 'https://test/' }, {}, 'https://test t'],
  [{ url: 'http://prod' }, {}, 'http://prod undefined'],
  [{ url: 'https://prod/base' }, {}, 'https://prod/base undefined'],
  [{ context: 'test' }, { FND_URL: 'https://other', FND_TOKEN: 'e' }, 'https://test t'],
])('%j with %j selects %s', (flags, env, expected) => {
  expect(select(flags, env)).toBe(expected)
})

test('a contradiction or an unknown name selects nothing', () => {
  expect(() => select({ context: 'test', url: 'https://prod' }, {})).toThrow('but --url is')
  expect(() => select({}, { FND_CONTEXT: 'test', FND_URL: 'https://x' })).toThrow('but FND_URL is')
  expect(() => select({ context: 'tset' }, {})).toThrow('there is no context tset')
})

test('the URL and the name of a login', () => {
  expect(['a.example', '127.0.0.1:1', 'http://a'].map(loginUrl)).toEqual([
    'https://a.example',
    'http://127.0.0.1:1',
    'http://a',
  ])
  expect(() => loginUrl('ftp://a')).toThrow('is not a URL')
  expect(contextName(stored, 'https://test', undefined)).toBe('test')
  expect(contextName(stored, 'https://new:8443', undefined)).toBe('new:8443')
  expect(() => contextName(stored, 'https://new', 'prod')).toThrow('is for https://prod')
  expect(() => contextName(stored, 'https://new', 'local')).toThrow('cannot name')
})
