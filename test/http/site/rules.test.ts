import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { applyHeaders, parseHeaders } from '../../../src/http/site/headers.ts'
import {
  ClosedPaths,
  protectionsInHeaders,
  protectionsInRedirects,
} from '../../../src/http/site/protection.ts'
import { findRedirect, locationOf, parseRedirects } from '../../../src/http/site/redirects.ts'
import { valuesOf } from '../../../src/http/site/table.ts'
import { seeded } from '../../seed.ts'

test.each([
  ['\ufeff# moved\r\n/a /b # why\r\n', '/a/', '/b?q'],
  ['/:x /first\n/a /second', '/a', '/first?q'],
  ['/a/:year/:slug /b/:slug?y=:year#top', '/a/1&2/é ?', '/b/%C3%A9%20%3F?y=1%262#top'],
  ['/a/* https://b.test:8443/:splat', '/a/b/c/', 'https://b.test:8443/b/c/?q'],
  ['/a/* /:splat/b.test', '/a', '/b.test?q'],
  ['/a/* /:splat', '/a/\\b.test\r\n', '/%5Cb.test%0D%0A?q'],
  ['/caf%C3%A9 /thé', '/cafe\u0301', '/th%C3%A9?q'],
  ['/*.php /:splat', '/a/b.php', '/a/b?q'],
  ['/a https://b.test/:w:/Talk:c', '/a', 'https://b.test/:w:/Talk:c?q'],
  ['/a/* /b', '/ab', undefined],
  ['/a /a/', '/a/', undefined],
])('%j sends %j to %j', (file, path, location) => {
  const { table, problems } = parseRedirects(file)
  const rule = findRedirect(table, path, false)
  expect([problems, rule && locationOf(rule, '', '?q')]).toEqual([[], location])
})

test('only a forced rule hides a file', () => {
  const { table } = parseRedirects('/a /b\n/a /c 302!')
  expect([false, true].map(hasFile => findRedirect(table, '/a', hasFile)?.status)).toEqual([
    301, 302,
  ])
})

test.each([
  ...['/a', '/a b', '/a /b 500', '/a id=:id /b', '/a /b 302 Country=nz', '/*/* /b', '/a?b /c'],
  ...['https://a.test/* /b', '/a https://b.test 200', '/a/* https://b.test:splat', '/:a-:b /c'],
  ...['/a /b/:splat', '/a/:id https://b.test/:slug/c'],
])('the redirect %j is reported and ignored', text => {
  expect(parseRedirects(`\n${text}`)).toMatchObject({ table: { all: [] }, problems: [{ line: 2 }] })
})

test('rules beyond the limits are reported', () => {
  const { problems } = parseRedirects('/a/* /b\n'.repeat(101) + '/a /b\n'.repeat(2001))
  expect(problems.map(({ line }) => line)).toEqual([101, 2102])
})

function headersOf(file: string, isPrivate = false): string[] {
  const rules = parseHeaders(file).table.matching('/a')
  return applyHeaders([], rules, { isPrivate, isRequestedFile: true }).map(text =>
    text.replace('fn-http-h-', ''),
  )
}

test('values of several rules are joined, unless a header can have only one', () => {
  const file = '/*\n Link: <a>\n Cache-Control: no-store\n/a\n Link: <b>\n Cache-Control: max-age=1'
  expect(headersOf(file)).toEqual(['link', '<a>, <b>', 'cache-control', 'max-age=1'])
})

test('no rule lets a shared cache keep a private site', () => {
  const file = '/*\n Cache-Control: public, s-maxage=9, max-age=1\n CDN-Cache-Control: max-age=9'
  expect(headersOf(file, true)).toEqual(['cache-control', 'private, max-age=1'])
})

test.each([
  ...['Basic-Auth: ada:secret', 'Content-Length: 1', 'Connection: close', 'Fn-Call-Id: 1', 'A: é'],
  ...['A: :splat', 'https://a.test/*\n A: b', '*.js\n A: b', `A: ${'b'.repeat(17_000)}`],
])('unsupported header line %# is reported and ignored', text => {
  expect(parseHeaders(`/*\n${text}`).problems[0]?.line).toBe(2)
  expect(headersOf(`/*\n${text}`)).toEqual([])
})

test('a pattern matches what the equivalent regular expression matches', async () => {
  const pathOf = (...segments: string[]) =>
    fc.array(fc.constantFrom(...segments), { maxLength: 4 }).map(some => `/${some.join('/')}`)
  const sources = pathOf('a', 'b', ':x', '*', 'a*', '*a', 'a*a').filter(
    one => one.split('*').length < 3 && /[*:]/.test(one),
  )
  const property = fc.property(
    sources,
    pathOf('a', 'b', 'aa', 'aba'),
    fc.boolean(),
    (source, start, hasSlash) => {
      const path = hasSlash ? start.replace(/\/?$/, '/') : start
      const body = source
        .replace(/\/\*$|\*/, splat => (splat === '*' ? '(.*)' : '(?:/(.*))?'))
        .replaceAll(':x', '([^/]+)')
      const expected = new RegExp(`^${body}/?$`)
        .exec(path)
        ?.slice(1)
        .map(one => one ?? '')
      const [rule] = parseRedirects(`${source} /to`).table.matching(path)
      expect(rule && valuesOf(rule.source, path)).toEqual(expected)
    },
  )
  await fc.assert(property, seeded(5000))
})

test.each([
  ['/staff/*\n  basic-auth : a:b', '/Staff/pay.html', '/staffing'],
  ['/staff\n  A: b\n  Basic-Auth: a:b', '/staff/index.html', '/staff/other.html'],
  ['/pay\n  Basic-Auth: a:b', '/pay.html', '/pay.css'],
  ['https://a.test/staff/*\n  Basic-Auth: a:b', '/staff/a', '/a'],
  ['/staff/*/pay/*\n  Basic-Auth: a:b', '/staff/a/pay/b', '/a'],
  ['/staff/* 200! Role=admin,editor', '/staff/a', '/a'],
  ['/staff/* /staff/:splat 200 Country=nz Role=admin', '/staff/a', '/a'],
  ['/staff/* /login 401!\n/a /staff/ 302 Role=admin\n/a /b # Role=admin', '/staff/a', '/a'],
])('%j closes the file %j, and not %j', (file, closed, open) => {
  const paths = new ClosedPaths([...protectionsInHeaders(file), ...protectionsInRedirects(file)])
  expect([paths.hasFile(closed), paths.hasFile(open)]).toEqual([true, false])
})

test('a protection beyond the limits, or without a usable path, closes the whole site', () => {
  const many = Array.from({ length: 101 }, (_, at) => `/${at}/* 200! Role=a`).join('\n')
  expect(new ClosedPaths(protectionsInRedirects(many)).has('/100/a')).toBe(true)
  expect(new ClosedPaths(protectionsInHeaders('*.pdf\n Basic-Auth: a:b')).has('/a.pdf')).toBe(true)
})
