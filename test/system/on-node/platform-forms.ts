/** Functions for Netlify and Cloudflare Workers, and statuses without a body in every form. */
import { twiceWasm } from '../../runtime/on-node/programs.ts'
import type { Form } from './forms.ts'

const json = JSON.stringify
const md5OfA = '0cc175b9c0f1b6a831c399e269772661'

export const platformForms: Record<string, Form> = {
  "a handler with Netlify's event": {
    files: {
      'hello.js': `exports.handler = async (event, context) => ({ statusCode: 200,
        body: JSON.stringify([
          event.queryStringParameters, event.multiValueQueryStringParameters, event.rawQuery,
          /^http:.*\\/t\\/default\\/f\\d+\\/below$/.test(event.rawUrl),
          event.multiValueHeaders.list,
          event.headers['x-nf-client-connection-ip'] === event.requestContext.http.sourceIp,
          context.clientContext,
        ]) })`,
      'netlify.toml': '',
    },
    path: '/below',
    init: { headers: { list: 'a, b', 'x-nf-client-connection-ip': '192.0.2.1' } },
    text: json([{}, {}, '', true, ['a', 'b'], true, {}]),
  },
  "a function with Netlify's context and global": {
    files: {
      'hello.mjs': `export default async (request, { site, deploy, requestId, cookies }) => {
        await null
        cookies.delete({ name: 'old', path: '/a' })
        const isSame = requestId !== '' && Netlify.context.requestId === requestId
        return Response.json([site.name, deploy.context, Netlify.env.get('FN_APP_NAME'), isSame,
          request.method])
      }`,
    },
    text: json(['default', 'production', 'default', true, 'GET']),
    headers: { 'set-cookie': 'old=; Path=/a; Max-Age=0; HttpOnly; SameSite=Lax' },
  },
  'a Worker that imports compiled WebAssembly': {
    files: {
      'main.mjs': `import first from './a.wasm?module'
        import second from './b.wasm'
        const imports = { './maths_bg.js': { add: (a, b) => a + b } }
        const run = code => new WebAssembly.Instance(code, imports).exports.twice(4)
        export default { fetch: () => Response.json([run(first), run(second)]) }`,
      'a.wasm': twiceWasm,
      'b.wasm': twiceWasm,
    },
    text: '[8,8]',
  },
  'a Worker in TypeScript that imports compiled WebAssembly': {
    files: {
      'main.ts': `import code from './a.wasm?module'
        export default { fetch: () => new Response(code.constructor.name) }`,
      'a.wasm': twiceWasm,
    },
    text: 'Module',
  },
  'a Worker that uses the globals of its platform': {
    files: {
      'main.mjs': `const hex = bytes => Buffer.from(bytes).toString('hex')
        const a = new TextEncoder().encode('a')
        const through = (stream, text) =>
          new Response(new Response(text).body.pipeThrough(stream)).text().catch(() => 'refused')
        let onRejection
        addEventListener('unhandledrejection', event => onRejection(event.reason))
        export default { async fetch() {
          const digests = new crypto.DigestStream('MD5')
          await new Response('a').body.pipeTo(digests)
          const { readable, writable } = new IdentityTransformStream()
          writable.getWriter().write(a)
          const read = await readable.getReader({ mode: 'byob' }).read(new Uint8Array(4))
          return Response.json([
            hex(await crypto.subtle.digest({ name: 'md5' }, a.buffer)),
            hex(await digests.digest),
            hex(await crypto.subtle.digest('SHA-1', a)).slice(0, 8),
            [...read.value],
            await Promise.all(['a', 'ab', 'abc']
              .map(one => through(new FixedLengthStream(2), one))),
            await scheduler.wait(60_000, { signal: AbortSignal.timeout(1) }).catch(one => one.name),
            await new Promise(resolve => { onRejection = resolve; Promise.reject('lost') }),
            new Headers([['set-cookie', 'a=1']]).getAll('Set-Cookie'),
            [self === globalThis, typeof navigator.sendBeacon],
          ])
        } }`,
    },
    text: json([
      md5OfA,
      md5OfA,
      '86f7e437',
      [97],
      ['refused', 'ab', 'refused'],
      'TimeoutError',
      'lost',
      ['a=1'],
      [true, 'function'],
    ]),
  },
}

/** Each responds with the status in the header `status`, and with `body` if its API allows that. */
export const statusHandlers: Record<string, string> = {
  'a plain function': `export default (_, ctx) => {
    ctx.setStatus(Number(ctx.http.headers.get('status')))
    return 'body'
  }`,
  'a fetch handler': `export default { fetch({ headers }) {
    const status = Number(headers.get('status'))
    return new Response(status === 200 ? 'body' : null, { status })
  } }`,
  'a route handler that sets a cookie': `export const GET = ({ request, cookies }) => {
    const status = Number(request.headers.get('status'))
    cookies.set('a', 'b')
    return new Response(status === 200 ? 'body' : null, { status })
  }`,
  'a Node handler': `export default (req, res) => res.status(+req.headers.status).send('body')`,
  'a Lambda handler': `export const handler = async event =>
    ({ statusCode: Number(event.headers.status), body: 'body' })`,
  'a Lambda handler that streams': `export const handler = awslambda.streamifyResponse(
    async (event, stream) => {
      const statusCode = Number(event.headers.status)
      const out = awslambda.HttpResponseStream.from(stream, { statusCode })
      await new Promise(resolve => out.end(statusCode === 200 ? 'body' : 'x'.repeat(1e6), resolve))
    })`,
}
