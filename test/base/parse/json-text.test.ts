import { describe, expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { parseExact, parseFirstObject, stringifyExact } from '../../../src/base/parse/json-text.ts'
import { seed } from '../../seed.ts'

describe(`JSON as Go reads it (FND_SEED=${seed})`, () => {
  const accepted: readonly [string, object][] = [
    ['{}', {}],
    [' \t\r\n{"a":1}', { a: 1 }],
    ['{"a":"}"} rest {', { a: '}' }],
    ['{"a":"\\"}"}]', { a: '"}' }],
    ['{"a":[{"b":{}}]}{}', { a: [{ b: {} }] }],
    ['null', {}],
    ['null ', {}],
    ['null,', {}],
    ['{"a":"\\ud800"}', { a: '\ufffd' }],
  ]
  for (const [text, value] of accepted) {
    test(`accepts ${text}`, () => expect(parseFirstObject(text)).toEqual({ ...value }))
  }

  const refused = [
    '',
    '  ',
    '1',
    '"a"',
    'true',
    '[]',
    '{',
    '{"a":}',
    '{]',
    '}',
    'nullx',
    '\ufeff{}',
  ]
  for (const text of refused) {
    test(`refuses ${JSON.stringify(text)}`, () => expect(parseFirstObject(text)).toBeUndefined())
  }

  test('text after the first object is ignored', async () => {
    const value = fc.dictionary(fc.string(), fc.jsonValue())
    const property = fc.property(value, fc.string(), (object, rest) => {
      const text = JSON.stringify(object)
      expect(stringifyExact(parseFirstObject(text + rest))).toBe(stringifyExact(parseExact(text)))
    })
    await fc.assert(property, { seed })
  })

  test('numbers keep their text', async () => {
    const digits = fc.stringMatching(/^-?(0|[1-9]\d{0,40})(\.\d{1,20})?([eE][+-]?\d{1,4})?$/)
    const property = fc.property(fc.array(digits, { minLength: 1 }), numbers => {
      const text = `[${numbers.join(',')}]`
      expect(stringifyExact(parseExact(text))).toBe(text)
    })
    await fc.assert(property, { seed })
  })

  test('numbers in a body keep their text, at any depth', () => {
    const text = '{"a":"b","c":{"d":[true,1.0,12345678901234567890]}}'
    expect(stringifyExact(parseFirstObject(text))).toBe(text)
  })

  test('500 levels are read, deeper ones refused', () => {
    const nested = (levels: number) => `${'{"a":'.repeat(levels)}null${'}'.repeat(levels)}`
    expect(JSON.stringify(parseFirstObject(nested(500)))).toBe(nested(500))
    for (const levels of [501, 100_000])
      expect(() => parseFirstObject(nested(levels))).toThrow('more than 500 levels deep')
  })

  test('very many values are refused only if their digits have to be kept', () => {
    const list = (item: string) => `{"a":[${Array(200_000).fill(item)}]}`
    expect(parseFirstObject(list('-12'))?.a).toHaveLength(200_000)
    expect(() => parseFirstObject(list('1.0'))).toThrow('more than 150000 values')
  })

  test('__proto__ is a key like any other', () => {
    const text = '{"__proto__":{"a":1}}'
    expect(stringifyExact(parseFirstObject(text))).toBe(text)
  })
})
