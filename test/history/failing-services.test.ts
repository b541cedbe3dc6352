import { expect, test } from 'bun:test'
import { FailingServices } from '../../src/history/failing-services.ts'

const web = { fnId: 'a', appName: 'shop', fnName: 'web' }

function watch(): {
  clock: { ms: number }
  failing: FailingServices
  respond: (pattern: string) => (string | undefined)[]
} {
  const clock = { ms: 0 }
  const failing = new FailingServices({ nowMs: () => clock.ms })
  const respond = (pattern: string): (string | undefined)[] => {
    for (const letter of pattern) failing.count(web, letter === 'x')
    return failing.warnings().map(({ subject }) => subject)
  }
  return { clock, failing, respond }
}

test('a warning needs twenty responses, of which most are errors', () => {
  expect(watch().respond('x'.repeat(19))).toEqual([])
  expect(watch().respond('x'.repeat(20))).toEqual(['shop/web'])
  expect(watch().respond('x.'.repeat(100))).toEqual([])
  expect(watch().respond('xx.'.repeat(100))).toEqual(['shop/web'])
  expect(watch().respond('.'.repeat(1000) + 'x'.repeat(20))).toEqual(['shop/web'])
})

test('it ends with good responses, a change or time, and comes back', () => {
  const { clock, failing, respond } = watch()
  expect(respond('x'.repeat(230))).toEqual(['shop/web'])
  expect(respond('.'.repeat(20))).toEqual([])
  expect(respond('x'.repeat(21))).toEqual(['shop/web'])
  failing.forget('a')
  expect(respond('x')).toEqual([])
  expect(respond('x'.repeat(19))).toEqual(['shop/web'])
  clock.ms += 900_000
  expect(respond('x')).toEqual([])
})
