/** A deferred request must behave like one of an unchanged Node. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'

const source = join(import.meta.dir, '../../../src/runtime/on-node/requests.ts')

type Make = (url: string, init: RequestInit) => Request

/** Runs in Node, and describes each kind of request with each way to use it. */
async function observe(make: Make) {
  const { createServer } = await import('node:http')
  const { text } = await import('node:stream/consumers')
  const server = createServer(async (incoming, outgoing) => {
    const { method, url, headers } = incoming
    if (headers.hang === undefined)
      outgoing.end(JSON.stringify([method, url, headers.a, headers.b, await text(incoming)]))
  })
  await new Promise(resolve => server.listen(0, '127.0.0.1', () => resolve(undefined)))
  const origin = `http://127.0.0.1:${Object(server.address()).port}`
  const bytesOf = (content: string) => Buffer.from(`..${content}`).subarray(2)
  const form = { 'content-type': 'application/x-www-form-urlencoded' }
  const inits = [
    () => ({ method: 'GET', headers: { a: '1' } }),
    () => ({ method: 'POST', headers: { a: '1' }, body: bytesOf('\ufeff{"größe":1}') }),
    () => ({ method: 'PUT', headers: form, body: bytesOf('a=1') }),
    () => ({ method: 'POST', headers: form, body: new Blob(['a=', '2']).stream() }),
  ]
  class Own extends Request {}
  const fetched = async (...args: [Request | string, RequestInit?]) => (await fetch(...args)).text()
  const uses: ((one: Request, caller: AbortController) => unknown)[] = [
    one => [one.method, one.url.slice(origin.length), [...one.headers], Object.keys(one)],
    one => [one.bodyUsed, one.redirect, one.mode, one.body === null, String(one)],
    one => [one instanceof Request, one instanceof Own, one.constructor === Request],
    async one => [await one.text(), one.bodyUsed, await one.text().catch(error => error.name)],
    async one => [await one.json(), one.body?.locked],
    async one => [...new Uint8Array(await one.arrayBuffer())],
    async one => [...(await one.bytes())],
    async one => [...(await one.formData())],
    async one => [one.headers.set('content-type', 'a/b'), (await one.blob()).type],
    async one => [await Request.prototype.text.call(one), one.bodyUsed],
    async one => [await new Response(one.body).text(), await one.text()],
    async one => [await one.clone().text(), one.bodyUsed, await one.text()],
    async one => [await one.text(), one.clone().method],
    async one => [await new Request(one).text(), one.bodyUsed],
    async one => [await new Own(one).text(), new Own(origin) instanceof Own],
    one => new Request('http://other.example', one).text(),
    async one => [await one.text(), await new Request(one, { method: 'PUT', body: 'b' }).text()],
    one => fetched(one),
    one => fetched(`${origin}/other`, one),
    one => fetched(one, { headers: { b: '2' } }),
    async one => [
      one.bodyUsed,
      one.headers.delete('a'),
      one.headers.set('b', '3'),
      await fetched(one),
    ],
    async one => [await one.text(), await fetched(one)],
    (one, caller) => [one.signal.aborted, caller.abort(), one.signal.aborted],
    (one, caller) => [caller.abort(), one.signal.aborted, one.clone().signal.aborted],
    (one, caller) => {
      one.headers.set('hang', '1')
      setTimeout(() => caller.abort(), 20)
      return fetched(one)
    },
  ]
  const seen = []
  for (const init of inits) {
    for (const use of uses) {
      const caller = new AbortController()
      const options = { ...init(), signal: caller.signal, duplex: 'half' }
      const request = make(`${origin}/a/../ö?q= 1`, options as RequestInit)
      seen.push(await Promise.try(use, request, caller).catch(error => [error.name, error.message]))
    }
  }
  server.close().closeAllConnections()
  return seen
}

async function runOnNode(code: string): Promise<unknown> {
  const program = `import * as own from ${JSON.stringify(source)}
    console.log(JSON.stringify(await (async () => { ${code} })()))`
  return Bun.$`node --input-type=module -e ${program}`.json()
}

test.each([
  ['it', 'own.newRequest'],
  ['its copy', '(url, init) => own.newRequest(url, own.newRequest("http://a", init))'],
])('%s has the same members and errors, and fetch and Request take it', async (_, make) => {
  const [deferred, plain] = await Promise.all([
    runOnNode(`own.acceptDeferredRequests(); return (${observe})(${make})`),
    runOnNode(`return (${observe})((url, init) => new Request(url, init))`),
  ])
  expect(deferred).toEqual(plain)
  expect(plain).toContainEqual('["PUT","/%C3%B6?q=%201",null,null,"a=1"]')
})
