import { expect, expectTypeOf, test } from 'bun:test'
import * as is from '../../src/base/shape.ts'

const cases: [name: string, check: is.Check<unknown>, accepted: unknown[], refused: unknown[]][] = [
  ['count', is.count, [0, 7], [-1, 0.5, 2 ** 53, '1', null]],
  ['positive', is.positive, [1], [0]],
  ['literal', is.literal('a', 1), ['a', 1], ['1', undefined]],
  ['union', is.union(is.number, is.boolean), [-0.5, false], ['', null]],
  ['optional', is.optional(is.text), ['', undefined], [null]],
  ['nullable', is.nullable(is.text), ['', null], [undefined]],
  ['array', is.array(is.text), [[], ['a']], [['a', 1], {}, 'a']],
  ['tuple', is.tuple(is.text, is.count), [['a', 1]], [['a'], [1, 'a'], ['a', 1, 1]]],
  ['record', is.record(is.text), [{}, { a: '' }], [{ a: 1 }, [], null]],
  ['object', is.object({ a: is.text }), [{ a: '', later: 1 }], [{}, Object.create({ a: '' })]],
  ['partial', is.partial({ a: is.text }), [{}, { a: '' }], [{ a: null }, []]],
]

test.each(cases)('%s accepts only its values', (_name, check, accepted, refused) => {
  expect([...accepted, ...refused].filter(check)).toEqual(accepted)
})

const sample = is.object({ pair: is.tuple(is.literal('a'), is.count), note: is.optional(is.text) })
expectTypeOf<is.Infer<typeof sample>>().toEqualTypeOf<{
  readonly pair: readonly ['a', number]
  readonly note?: string | undefined
}>()
