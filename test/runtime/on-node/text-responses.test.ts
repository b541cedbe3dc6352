/** A response whose text is deferred must behave like one of an unchanged Node. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'

const source = join(import.meta.dir, '../../../src/runtime/on-node/text-responses.ts')

/** Runs in Node, and describes each way to make a response with each way to use it. */
async function observe() {
  const form = { headers: { 'content-type': 'application/x-www-form-urlencoded' } }
  class Own extends Response {}
  const makers = [
    () => new Response('größe \ud800'),
    () => new Response(''),
    () => new Response('a=1', { ...form, status: 201, statusText: 'Made' }),
    () => new Response('a', { status: 204 }),
    () => new Response('a', { status: 99 }),
    () => new Response('a', new Response(null, { status: 404, headers: { a: 'b' } })),
    () => new Response(Uint8Array.of(97)),
    () => new Own('a'),
    () => Response.json({ a: [1] }),
    () => Response.json(null, form),
    () => Response.json(1, { status: 304 }),
    () => Response.json(undefined),
    () => Response.json(1n),
    () => Own.json('a'),
    () => Response.redirect('http://shop.example'),
  ]
  const uses: ((one: Response) => unknown)[] = [
    one => [one.status, one.statusText, one.type, [...one.headers], one.bodyUsed, Object.keys(one)],
    one => [one instanceof Response, one instanceof Own, one.constructor === Response],
    async one => [await one.text(), one.bodyUsed, await one.text().catch(error => error.name)],
    one => one.json(),
    async one => [...(await one.bytes())],
    async one => (await one.arrayBuffer()).byteLength,
    async one => (await one.blob()).type,
    async one => [...(await one.formData())],
    one => Response.prototype.text.call(one),
    one => new Response(one.body, one).text(),
    async one => [await one.clone().text(), one.bodyUsed, await one.text()],
    async one => [new Set([one.body, one.body]).size, await one.clone().text(), await one.text()],
    async one => [await one.text(), one.clone()],
  ]
  const seen = []
  for (const make of makers) {
    for (const use of uses)
      seen.push(await Promise.try(() => use(make())).catch(error => [error.name, error.message]))
  }
  return seen
}

async function runOnNode(code: string): Promise<unknown> {
  const program = `import * as own from ${JSON.stringify(source)}
    console.log(JSON.stringify(await (async () => { ${code} })()))`
  return Bun.$`node --input-type=module -e ${program}`.json()
}

test('it has the same head, body and errors', async () => {
  const code = `return (${observe})()`
  expect(await runOnNode(`own.deferTextBodies(); ${code}`)).toEqual(await runOnNode(code))
})

test('its text is sent directly only until the body is asked for', async () => {
  const texts = await runOnNode(`own.deferTextBodies()
    const all = [new Response('a'), Response.json('b').clone(), new Response('c')]
    all[2].body
    return all.map(own.unreadTextOf)`)
  expect(texts).toEqual(['a', '"b"', null])
})
