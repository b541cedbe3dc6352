import { expect, test } from 'bun:test'
import { namesOf } from '../../../src/cli/deploy/flags/names.ts'
import { appNameFor } from '../../../src/cli/develop/init/app-name.ts'
import { flagWarnings } from '../../../src/cli/flags/function-options.ts'
import { queueHeaderWarnings } from '../../../src/cli/flags/input-warnings.ts'

test.each([
  ['résumé.js', 'r-sum', 1],
  ['注文/index.js', 'default', 1],
  ['注文/my fn.js', 'my-fn', 0],
])('%s is named %s, with %d warnings', (path, name, count) => {
  const warnings: string[] = []
  expect(namesOf(path, {}, one => warnings.push(one))).toEqual({ app: 'default', name })
  expect(warnings).toEqual(Array(count).fill(expect.stringContaining(`the name ${name},`)))
})

test.each([
  [{ 'Fnd-Delay': '1h' }, 1],
  [{ 'Fn-Invoke-Type': 'async' }, 1],
  [{ 'Fn-Invoke-Type': 'Detached', 'Fnd-Delay': '1h' }, 0],
  [{ 'Fn-Invoke-Type': 'sync', 'Fnd-Invoke-Key': 'k' }, 0],
])('a call with %j gets %d warnings', (headers, count) => {
  expect(queueHeaderWarnings(new Headers(headers))).toHaveLength(count)
})

test('a name with a space and an overridden annotation get warnings', () => {
  const flags = {
    config: { 'A ': '1', B: ' 2' },
    attempts: 4,
    annotation: { 'fnd.io/attempts': 8 },
  }
  expect(flagWarnings(flags)).toEqual([
    expect.stringContaining('"A " includes a space'),
    expect.stringContaining('fnd.io/attempts is ignored'),
  ])
})

test.each([
  [{ annotation: { private: true } }, 'annotation private does not make a function private'],
  [{ annotation: { Privat: 'yes' } }, 'use --private'],
  [{ annotation: { public: false } }, 'use --private'],
  [{ annotation: { rate_limit: '1/s' } }, 'set the annotation fnd.io/rate-limit'],
  [{ config: { private: 'true' } }, 'variable private does not make a function private'],
  [{ config: { 'fnd.io/jwt-key': 'k' } }, 'set the annotation fnd.io/jwt-key'],
])('%j protects nothing, and gets a warning', (flags, text) => {
  expect(flagWarnings(flags)).toEqual([expect.stringContaining(text)])
})

test("real settings, removals and names of one's own get no warning", () => {
  const annotation = { 'fnd.io/private': true, private: '', 'fly.io/private': true, owner: 'ada' }
  expect(flagWarnings({ annotation, config: { NETWORK: 'test', JWT_KEY: 'k' } })).toEqual([])
})

test.each([
  ['Büro', 'Buro', false],
  ['Bu\u0308ro', 'Buro', false],
  ['Straße Łódź', 'Strasse-Lodz', false],
  ['shop.example', 'shop-example', false],
  ['shop-店', 'shop', true],
  ['---', 'default', true],
  ['a'.repeat(31), 'a'.repeat(30), true],
])('fnd init names the app of %s, and warns if letters are lost', (directory, expected, warns) => {
  const { name, warning } = appNameFor(directory)
  expect([name, warning !== undefined]).toEqual([expected, warns])
})
