/** Holds calls until the test releases them, so that it need not finish its checks in time. */
export function holdCalls() {
  const { promise, resolve } = Promise.withResolvers<void>()
  const server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    fetch: () => promise.then(() => new Response()),
  })
  const url = server.url.href
  return {
    /** Responds after the release. */
    url,
    /** Makes fixtures/contract.js, or the sleeper of life-setup.ts, wait for `url`. */
    init: { headers: { 'x-do': 'held', 'x-until': url } },
    release: () => resolve(),
    [Symbol.dispose]: () => void server.stop(true),
  }
}
