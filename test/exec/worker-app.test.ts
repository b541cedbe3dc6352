import { describe, expect, test } from 'bun:test'
import { hasRoutes, isApp } from '../../src/exec/worker/app.ts'

const functionOf = (source: string) => new Function(`return ${source}`)() as () => unknown

describe('code with routes of its own', () => {
  test.each([
    `request => router.fetch(request)`,
    `async request => { return app.fetch(request, {}) }`,
    `async function (request, env, ctx) { return app.handle(request, env) }`,
    `({ fetch(request, env) { return env.site.fetch(request) } }).fetch`,
    `request => new URL(request.url).pathname === '/notes' ? 1 : 2`,
    `request => { switch (new URL(request.url).pathname) { case "/": return 1 } }`,
    `request => { const { pathname } = new URL(request.url); return /^\\/a\\/(\\d+)$/.exec(pathname) }`,
    `request => pages[new URL(request.url).pathname]`,
    `(function () { return 1 }).bind({})`,
    `new (class { fetch = request => this.answer(request) })().fetch`,
  ])('%s', source => {
    expect(hasRoutes(functionOf(source))).toBe(true)
  })

  test.each([
    `request => new Response(new URL(request.url).pathname)`,
    `request => fetch(request)`,
    `request => globalThis.fetch(request)`,
    `request => new URL(request.url).pathname.startsWith('/t/shop/')`,
    `async request => { const url = 'https://a.example' + '/x'; return fetch(url) }`,
  ])('not %s', source => {
    expect(hasRoutes(functionOf(source))).toBe(false)
  })

  test('an object with methods of its own, or a port, is an app', () => {
    const fetch = () => new Response()
    expect(isApp({ fetch })).toBe(false)
    expect(isApp({ fetch, port: 3000 })).toBe(true)
    expect(isApp(new (class App {})() as Record<string, unknown>)).toBe(true)
  })
})
