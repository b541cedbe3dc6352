/** The projects that `fnd init` writes. None needs a package. */

export interface Template {
  readonly files: Readonly<Record<string, string>>
  /** Commands to try after the deploy. */
  readonly next: readonly string[]
}

export const gitignore = 'node_modules/\n.env\n.env.local\n'

const types = `/** The second argument of a function. */
export interface Context {
  /** The same in every attempt of a queued call. */
  readonly callId: string
  readonly fnId: string
  readonly fnName: string
  readonly appId: string
  readonly appName: string
  /** When the call times out. */
  readonly deadline: Date
  /** Aborted when the caller disconnects. */
  readonly signal: AbortSignal
  /** The environment, with config and secrets. */
  readonly config: Readonly<Record<string, string>>
  /** The headers of the call. Those of a trigger's caller are in http.headers. */
  readonly headers: Headers
  /** The caller's request, if the call came through a trigger. */
  readonly http: { method: string; url: string; headers: Headers } | undefined
  /** The trace headers to pass on to the calls that this one makes. */
  readonly traceContext: { traceparent: string; tracestate?: string | undefined } | undefined
  setStatus(status: number): void
  setHeader(name: string, value: string | readonly string[]): void
}
`

const tsconfig = `{
  "compilerOptions": {
    "target": "ES2022",
    "module": "ESNext",
    "moduleResolution": "bundler",
    "lib": ["ES2022", "DOM"],
    "strict": true,
    "noEmit": true
  }
}
`

const typeFiles = { 'fnd.d.ts': types, 'tsconfig.json': tsconfig }

function headOf(app: string): string {
  return `name: "${app}"
# Other apps cannot connect to this app's private ports, such as that of a database.
isolated: true`
}

function fn(app: string): Template {
  const project = `${headOf(app)}
config:
  GREETING: Hello
functions:
  hello:
    code: hello.ts
`
  const code = `import type { Context } from './fnd'

// The input is the parsed body of the request. The result is sent as JSON.
export default function hello(input: { name?: string } | undefined, ctx: Context) {
  const name = input?.name ?? 'world'
  console.log('greeting', name)
  return { message: \`\${ctx.config.GREETING}, \${name}!\` }
}
`
  return {
    files: { 'app.yaml': project, 'hello.ts': code, ...typeFiles },
    next: [`fnd call ${app}/hello -d '{"name":"Ada"}'`, `fnd logs ${app}/hello`],
  }
}

function service(app: string): Template {
  const project = `${headOf(app)}
services:
  web:
    start: node server.mjs
`
  const code = `import { createServer } from 'node:http'
import { env } from 'node:process'

// Any server that listens on PORT works here, in any framework.
const server = createServer((request, response) => {
  console.log(request.method, request.url)
  response.setHeader('content-type', 'text/plain; charset=utf-8')
  response.end('Hello, world!\\n')
})

server.listen(env.PORT ?? 3000)
`
  return {
    files: { 'app.yaml': project, 'server.mjs': code },
    next: [`fnd call ${app}/web`, `fnd logs ${app}/web`],
  }
}

function job(app: string): Template {
  const project = `${headOf(app)}
functions:
  report:
    code: report.ts
    # Callers of its URL get 202 at once. fnd queues the call, and retries it if it throws.
    async: true
    attempts: 3
    schedules:
      hourly:
        cron: "0 * * * *"
        body: { topic: the last hour }
`
  const code = `import type { Context } from './fnd'

// A queued call can run more than once. Use ctx.callId to recognise work that is already done.
export default async function report(input: { topic?: string } | undefined, ctx: Context) {
  const topic = input?.topic ?? 'everything'
  console.log(\`reporting on \${topic} in call \${ctx.callId}\`)
  return { topic, done: true }
}
`
  return {
    files: { 'app.yaml': project, 'report.ts': code, ...typeFiles },
    next: [`fnd schedules run ${app}/report hourly`, `fnd logs ${app}/report`],
  }
}

export const templates: ReadonlyMap<string, (app: string) => Template> = new Map([
  ['function', fn],
  ['service', service],
  ['job', job],
])
