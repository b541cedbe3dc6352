/**
 * Starts a node with two functions: `contract` (fixtures/contract.js), and `worker`, which streams
 * responses and counts aborts. Shared by stream.test.ts and gigabyte.test.ts.
 */
import { beforeAll } from 'bun:test'
import { type Deployed, sharedFnd } from './fnd.ts'

export const gib = 1 << 30
export const mib = 1 << 20

export const fnd = sharedFnd()
export let fn: Deployed
export let worker: Deployed

beforeAll(async () => {
  fn = await fnd.deploy('contract', { fixture: 'contract.js', form: 'fdk' }, { timeout: 60 })
  worker = await fnd.deploy(
    'worker',
    {
      source: `
        const seen = { aborted: 0, cancelled: 0 }
        const text = piece => new TextEncoder().encode(piece)
        export default {
          async fetch(request) {
            request.signal.addEventListener('abort', () => { seen.aborted += 1 })
            switch (request.headers.get('x-do')) {
              case 'seen': return Response.json(seen)
              case 'echo': return new Response(request.body)
              case 'acknowledge': return new Response(globalThis.acknowledge())
              case 'events': {
                let count = 0
                return new Response(new ReadableStream({
                  async pull(controller) {
                    if (count === 3) return controller.close()
                    controller.enqueue(text('data: ' + count + '\\n\\n'))
                    count += 1
                    await new Promise(resolve => { globalThis.acknowledge = resolve })
                  },
                  cancel() { seen.cancelled += 1 },
                }), { headers: { 'content-type': 'text/event-stream' } })
              }
              case 'endless': return new Response(new ReadableStream({
                async pull(controller) {
                  controller.enqueue(text('x'.repeat(1000)))
                  await Bun.sleep(10)
                },
                cancel() { seen.cancelled += 1 },
              }))
              case 'sleep': await Bun.sleep(5000); return new Response('slept')
              default: return new Response(String((await request.bytes()).length))
            }
          },
        }`,
    },
    { timeout: 60, settings: { concurrency: 10 } },
  )
})

export const head = (lines: string, name = 'contract', method = 'POST') =>
  `${method} /t/e2e/${name} HTTP/1.1\r\nhost: f\r\n${lines}`
