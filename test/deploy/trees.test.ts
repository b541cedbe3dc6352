/** A web service's files, from the command line to the store and back. */
import { expect, test } from 'bun:test'
import { lstatSync, mkdirSync, symlinkSync, truncateSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { HashCache } from '../../src/bundler/directory/hash-cache.ts'
import { ProgressBar } from '../../src/cli/deploy/upload/progress.ts'
import { Fnd, sharedFnd } from '../e2e/fnd.ts'
import { packages, readTree } from '../store/sample-trees.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

const env = { FND_SPARE_WORKERS: '0', FND_MAX_BUNDLE_SIZE: '10MB' }
const noise = Buffer.from(crypto.getRandomValues(new Uint8Array(30_000))).toString('hex')
const project = { ...packages, Procfile: 'web: ./serve', 'fnd.json': '{}', noise }
const fnd = sharedFnd(env)

function workspaceOf(files: Record<string, string>): Workspace {
  const below = Object.entries(files).map(([path, text]) => [`site/${path}`, text])
  return new Workspace(fnd, Object.fromEntries(below))
}

/** Passes requests on to the server, unless `intercept` answers them. */
function relay(intercept: (request: Request, body: Uint8Array) => Response | undefined) {
  const server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    async fetch(request) {
      const { method, headers } = request
      const { pathname, search } = new URL(request.url)
      const body = await request.bytes()
      const init = { method, ...(body.length > 0 && { body }) }
      const own = [...headers].filter(([name]) => ['authorization', 'fnd-deploy-id'].includes(name))
      return (
        intercept(request, body) ?? fetch(fnd.url + pathname + search, { ...init, headers: own })
      )
    },
  })
  const options = { server: { url: server.url.origin, token: fnd.token } }
  return { options, [Symbol.asyncDispose]: () => server.stop(true) }
}

/** A deploy reports its attempt before it reads the project. */
const isAttemptReport = ({ url }: Request) => url.includes('/fnd/v1/deploy-attempts/')

async function imageOf(server: Fnd, { fn_id }: { fn_id: string }): Promise<string> {
  return (await server.api('GET', `/v2/fns/${fn_id}`)).image
}

test('a redeploy uploads what changed, and every version survives backup and export', async () => {
  using workspace = workspaceOf({ ...project, 'main.js': 'one' })
  const site = join(workspace.dir, 'site')
  mkdirSync(join(site, 'uploads'))
  symlinkSync('lib/0', join(site, 'current'))
  let uploaded = 0
  await using counting = relay((_request, body) => {
    uploaded += body.length
    return undefined
  })
  const deploy = () => workspace.json('deploy site --no-check', counting.options)
  const first = await imageOf(fnd, await deploy())
  expect(uploaded).toBeGreaterThan(30_000)
  expect(uploaded).toBeLessThan(noise.length)

  uploaded = 0
  workspace.write({ 'site/main.js': 'two' })
  const deployed = await deploy()
  const second = await imageOf(fnd, deployed)
  expect(second).not.toBe(first)
  expect(uploaded).toBeLessThan(6000)

  await using restored = new Fnd(env)
  await workspace.ok('backup saved')
  await workspace.ok(`restore saved --data ${restored.dataDir}`)
  await restored.start()
  const options = { server: restored }
  await workspace.ok('export out --app site', options)
  expect(readTree(join(workspace.dir, 'out/site/site/code/app'))).toEqual(readTree(site))
  await workspace.ok('rollback site/site --no-wait', options)
  expect(await imageOf(restored, deployed)).toBe(first)
  expect((await restored.request('HEAD', `/fnd/v1/bundles/${first.slice(7)}`)).status).toBe(200)
  await workspace.ok('deploy out/site --no-check', options)
  expect(await imageOf(restored, deployed)).toBe(second)
})

test('a file that changes during the upload is named, and the next deploy succeeds', async () => {
  using workspace = workspaceOf({ Procfile: 'web: ./serve', 'app.log': 'before' })
  await using writing = relay(request => {
    if (request.method === 'POST' && !isAttemptReport(request))
      workspace.write({ 'site/app.log': 'later!' })
    return undefined
  })
  const line = 'deploy site --app changing --no-check'
  expect(await workspace.fails(line, writing.options)).toContain('site/app.log changed while')
  await workspace.ok(line)
})

test('too large a project is refused before any upload', async () => {
  using workspace = workspaceOf({ Procfile: 'web: ./serve', large: '' })
  truncateSync(join(workspace.dir, 'site/large'), 20e6)
  const methods = new Set<string>()
  await using server = relay(request => {
    if (!isAttemptReport(request)) methods.add(request.method)
    return undefined
  })
  const deploy = () => workspace.fails('deploy site --app large', server.options)
  expect(await deploy()).toContain('the largest is app/large with 20 MB')
  expect([...methods]).toEqual(['GET'])
})

test('a hash is remembered until the file changes, even if its size and time do not', async () => {
  using workspace = workspaceOf({})
  const file = join(workspace.dir, 'file')
  const write = async (text: string) => {
    workspace.write({ file: text })
    utimesSync(file, 1, 1)
    const { ctimeMs } = lstatSync(file)
    const tickMs = ctimeMs % 1000 === 0 ? 2000 : 50
    await until(() => Date.now() - ctimeMs > tickMs, 'the change is older than a tick')
  }
  const open = () => new HashCache(workspace.dir, 'project', 1)
  await write('one')
  const hash = Bun.SHA256.hash('one', 'hex')
  const cache = open()
  cache.set(lstatSync(file), hash)
  cache.save()
  expect(open().get(lstatSync(file))).toBe(hash)
  await write('two')
  expect(open().get(lstatSync(file))).toBeUndefined()

  // A file that changed a moment ago may change again without a trace.
  const later = open()
  const fresh = Object.assign(lstatSync(file), { ctimeMs: Date.now() })
  later.set(fresh, hash)
  later.save()
  expect(open().get(fresh)).toBeUndefined()
})

test('the progress bar is drawn once for each percent', () => {
  const lines: string[] = []
  const bar = new ProgressBar({ progress: line => void lines.push(line) }, 'uploading')
  bar.expect(4e6)
  for (const bytes of [1e6, 1, 3e6]) bar.advance(bytes)
  expect(lines).toEqual([
    'uploading 4.0 MB: [######------------------] 25 %',
    'uploading 4.0 MB: [########################] 100 %',
  ])
})
