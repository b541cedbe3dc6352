import type { ServiceManifest } from '../../../src/model/manifests/service.ts'
import { annotationsFrom, type Fnd, type FnFields } from '../../e2e/fnd.ts'

/** Evaluates the body of a POST as an expression, and responds to anything else with `status`. */
export const server = `
const fs = require('fs')
globalThis.status = Number(process.env.STATUS ?? 200)
globalThis.id = String(Math.random())
const server = require('http').createServer(async (request, response) => {
  if (request.url === '/hang') return
  if (request.method !== 'POST') return response.writeHead(status).end(id)
  let code = ''
  for await (const chunk of request) code += chunk
  const result = await (async () => eval(code))().catch(error => error.code ?? error.message)
  response.end(JSON.stringify(result ?? null))
})
server.listen(process.env.LISTEN ?? process.env.PORT)
process.on('SIGTERM', () => setTimeout(() => process.exit(console.log('stopped gracefully')), 50))
`

export interface Service extends Pick<ServiceManifest, 'cwd' | 'engines'> {
  readonly web?: string
  readonly files?: Readonly<Record<string, string>>
}

export function uploadService(fnd: Fnd, service: Service = {}): Promise<string> {
  const { web = 'node server.js', files, ...rest } = service
  return fnd.upload({
    manifest: { version: 1, kind: 'service', processes: { web }, ...rest },
    files: Object.entries({ 'server.js': server, ...files }).map(([path, text]) => ({
      path,
      content: Buffer.from(text),
      isExecutable: text.startsWith('#!'),
    })),
    inputs: [],
  })
}

let count = 0

export async function deployService(fnd: Fnd, service: Service = {}, fields: FnFields = {}) {
  const { settings = {}, ...rest } = fields
  count += 1
  const name = `service${count}`
  const { fn } = await fnd.api('POST', '/fnd/v1/deploys', {
    ...rest,
    app: 'e2e',
    name,
    image: await uploadService(fnd, service),
    annotations: annotationsFrom({ 'max-instances': 1, ...settings }),
    has_trigger: true,
    is_app: true,
  })
  const urlAt = (node: Fnd) => `${node.url}/t/e2e/${name}`
  const run = async (body: string, node = fnd) =>
    (await fetch(urlAt(node), { method: 'POST', body })).json()
  const logs = async () => (await fnd.request('GET', `/fnd/v1/fns/${fn.id}/logs`)).text()
  return { fn, name, url: urlAt(fnd), run, logs }
}

/** The body of the response to a trial start, whether it passed or not. */
export async function tryService(fnd: Fnd, service: Service, fields: FnFields = {}) {
  const { settings = {}, ...rest } = fields
  const image = await uploadService(fnd, service)
  const fn = { ...rest, name: 'trial', image, annotations: annotationsFrom(settings) }
  const response = await fnd.request('POST', '/fnd/v1/trials?app=e2e', fn)
  return (await response.json()) as Record<string, unknown>
}
