import { describe, expect, test } from 'bun:test'
import { isApp, isOfApp } from '../../src/exec/worker/app.ts'

const functionOf = (source: string) => new Function(`return ${source}`)() as () => unknown

describe('code with routes of its own', () => {
  test.each([
    `(function () { return 1 }).bind({})`,
    `new (class { fetch = request => this.answer(request) })().fetch`,
  ])('%s', source => {
    expect(isOfApp(functionOf(source))).toBe(true)
  })

  test('not a plain function', () => {
    expect(isOfApp(functionOf('request => fetch(request)'))).toBe(false)
  })

  test('an object with methods of its own, or a port, is an app', () => {
    const fetch = () => new Response()
    expect(isApp({ fetch })).toBe(false)
    expect(isApp({ fetch, port: 3000 })).toBe(true)
    expect(isApp(new (class App {})() as Record<string, unknown>)).toBe(true)
  })
})
