/** A function of each form. `fixtures/probe.js` does the work of their handlers. */

export interface Sample {
  readonly name: string
  readonly source: string
  /** What the bundler must find, so that the sample has the form that its name says. */
  readonly takes?: string
  /** Its default trigger is a prefix. */
  readonly hasRoutes?: true
  /** The kinds of report that the form can give. */
  readonly kinds: readonly string[]
  readonly needsEmbedded?: true
}

const fetch = 'fetch(request, env, ctx) { return probe.request(request, env, ctx) }'
const events = `
  scheduled(controller, env, ctx) { return probe.scheduled(controller, ctx) }
  queue(batch, env, ctx) { return probe.queue(batch, ctx) }`
const eventFields = events.replace('}\n', '},\n')
const request = ['request']
const worker = ['request', 'scheduled', 'queue']
const lambda = ['lambda']

export const samples: readonly Sample[] = [
  {
    name: 'plain',
    source: 'export default (input, ctx) => probe.input(input, ctx)',
    kinds: ['input'],
  },
  { name: 'fetch', source: `export default { ${fetch} }`, kinds: request },
  {
    name: 'routed',
    hasRoutes: true,
    source: `class App {
        fetch = (request, env, ctx) => this.handle(request, env, ctx)
        handle(request, env, ctx) { return probe.request(request, env, ctx) }
      }
      const app = new App()
      export default { fetch: app.fetch }`,
    kinds: request,
  },
  { name: 'worker', source: `export default { ${fetch}, ${eventFields} }`, kinds: worker },
  {
    name: 'worker-without-fetch',
    source: `export default { ${eventFields} }`,
    kinds: ['scheduled', 'queue'],
  },
  {
    name: 'worker-app',
    hasRoutes: true,
    source: `class App { ${fetch} ${events} }\nexport default new App()`,
    kinds: worker,
  },
  {
    name: 'entrypoint',
    hasRoutes: true,
    source: `import { WorkerEntrypoint } from 'cloudflare:workers'
      export default class extends WorkerEntrypoint {
        fetch(request) {
          return probe.request(request, this.env, this.ctx, request.headers.get('cf-connecting-ip'))
        }
        scheduled(controller) { return probe.scheduled(controller, this.ctx) }
      }`,
    kinds: ['request', 'scheduled'],
    needsEmbedded: true,
  },
  {
    name: 'app',
    hasRoutes: true,
    source: `export default { port: 3000, ${fetch} }`,
    kinds: request,
  },
  {
    name: 'takes-request',
    source: `export default (request, env, ctx) =>
      probe.request(request, env, ctx, request.headers.get('accept'))`,
    takes: 'request',
    kinds: request,
  },
  {
    name: 'takes-event',
    source: `export default (event, ctx) =>
      probe.event(event, ctx, event.request.headers.get('accept'))`,
    takes: 'event',
    kinds: request,
  },
  {
    name: 'takes-either',
    source: `export default (req, ctx) =>
      probe.input(req, ctx, req instanceof Request ? new URL(req.url).search : '')`,
    takes: 'either',
    kinds: ['request', 'input'],
  },
  {
    name: 'takes-either-event',
    source: 'export default (given, ctx) => probe.event(given, ctx, given.request.method)',
    takes: 'either-event',
    kinds: ['request', 'input'],
  },
  {
    name: 'takes-either-lambda',
    hasRoutes: true,
    source: `export default (given, ctx) =>
      given.rawPath === '/unused' ? { statusCode: 404 } : probe.lambda(given, ctx)`,
    takes: 'either-lambda',
    kinds: ['lambda', 'input'],
  },
  {
    name: 'next',
    source: `const handle = (request, { params }) => {
        const more = { params, nextUrl: request.nextUrl, cookies: request.cookies.getAll() }
        return probe.request(request, undefined, undefined, more)
      }
      export { handle as GET, handle as POST, handle as PUT }`,
    kinds: request,
  },
  {
    name: 'sveltekit',
    source: `export const GET = (event) => probe.event(event)
      export const POST = (event) => probe.event(event)
      export const fallback = (event) => probe.event(event)`,
    kinds: request,
  },
  {
    name: 'lambda',
    hasRoutes: true,
    source: 'export const handler = async (event, context) => probe.lambda(event, context)',
    kinds: lambda,
  },
  {
    name: 'lambda-sqs',
    hasRoutes: true,
    source: `export const handler = async (event, context) =>
      probe.lambda({ messages: event.Records }, context)`,
    kinds: lambda,
  },
  {
    name: 'lambda-stream',
    hasRoutes: true,
    source: `export const handler = awslambda.streamifyResponse((event, stream, context) =>
      probe.lambdaStream(event, stream, context))`,
    kinds: lambda,
  },
  {
    name: 'listener',
    hasRoutes: true,
    source: 'export default (req, res) => probe.listener(req, res)',
    kinds: ['listener'],
  },
]
