import { describe, expect, test } from 'bun:test'
import { isApp, isBoundToApp } from '../../src/runtime/forms/app.ts'

const functionOf = (source: string) => new Function(`return ${source}`)() as () => unknown

describe('code with its own routes', () => {
  test.each([
    `(function () { return 1 }).bind({})`,
    `new (class { fetch = request => this.answer(request) })().fetch`,
  ])('is detected: %s', source => {
    expect(isBoundToApp(functionOf(source))).toBe(true)
  })

  test('is not detected in a plain function', () => {
    expect(isBoundToApp(functionOf('request => fetch(request)'))).toBe(false)
  })

  test('an object with its own methods, or a port, is an app', () => {
    const fetch = () => new Response()
    expect(isApp({ fetch })).toBe(false)
    expect(isApp({ fetch, port: 3000 })).toBe(true)
    expect(isApp(new (class App {})() as Record<string, unknown>)).toBe(true)
  })
})
