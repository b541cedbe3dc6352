/** A whole node in this process, with requests by any token. */

import { afterAll } from 'bun:test'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { packBundle } from '../../../src/bundler/pack.ts'
import { readConfig } from '../../../src/config/config.ts'
import { startNode } from '../../../src/node/node.ts'
import { buildIndex, completeEntries } from '../../../src/store/bundles/trees/entries.ts'
import { frameOf, packBlock } from '../../../src/store/bundles/trees/frames.ts'
import type { WireAuditRecord } from '../../../src/wire/operations/access.ts'
import { collectFaults } from '../../faults.ts'
import { withOpenHost } from '../../launcher.ts'
import type { ApiResponse } from '../harness.ts'
import { checkResponse } from '../responses.ts'

export type Server = Awaited<ReturnType<typeof openServer>>

export async function openServer(env: Record<string, string> = {}) {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-access-'))
  const read = readConfig(
    {},
    {
      FND_DATA: join(dir, 'data'),
      FND_LISTEN: '127.0.0.1:0',
      FND_SPARE_WORKERS: '0',
      XDG_STATE_HOME: join(dir, 'state'),
      DOCKER_HOST: 'none',
      ...withOpenHost,
      ...env,
    },
  )
  if (!read.ok) throw new Error(read.errors.join('; '))
  const umask = process.umask()
  const node = await startNode(read.config, pino({ level: 'silent' }))
  // The node contains its bugs, which must still fail the test.
  const faults = collectFaults()
  const root = readFileSync(join(dir, 'data', 'admin.token'), 'utf8').trim()

  return {
    ...clientOf(node.url, root),
    dataDir: join(dir, 'data'),
    async close() {
      await node.stop()
      faults[Symbol.dispose]()
      process.umask(umask)
      rmSync(dir, { recursive: true, force: true })
      if (faults.all.length > 0) throw new Error(`fnd met a bug: ${Bun.inspect(faults.all)}`)
    },
  }
}

/** Opens a node until the file's last test has run. */
export async function serverOfFile(env: Record<string, string> = {}): Promise<Server> {
  const server = await openServer(env)
  afterAll(() => server.close())
  return server
}

export type Client = ReturnType<typeof clientOf>

/** `root` is the admin token. */
export function clientOf(url: string, root: string) {
  /** `line` is a method and a path. */
  async function send(
    token: string,
    line: string,
    body?: unknown,
    headers = {},
  ): Promise<ApiResponse> {
    const [method = '', path = ''] = line.split(' ')
    const payload = body instanceof Uint8Array ? body : JSON.stringify(body)
    const response = await fetch(url + path, {
      method,
      headers: { ...(token && { authorization: `Bearer ${token}` }), ...headers },
      ...(body !== undefined && { body: payload }),
    })
    const text = await response.text()
    // `fetch` resolves a segment such as `..`, so the request may have reached another route.
    checkResponse(method, new URL(url + path).pathname, response, text)
    const isJson = response.headers.get('content-type')?.includes('/json') && text !== ''
    return {
      status: response.status,
      headers: response.headers,
      text,
      body: isJson && JSON.parse(text),
    }
  }

  async function ok(line: string, body?: unknown, headers = {}, token = root) {
    const response = await send(token, line, body, headers)
    if (response.status >= 300) throw new Error(`${line}: ${response.status} ${response.text}`)
    return response.body
  }

  return {
    url,
    root,
    send,
    ok,
    token: async (name: string, role: string, app?: string): Promise<string> =>
      (await ok('POST /fnd/v1/tokens', { name, role, app })).token,
    audit: async (query = '', count = 100): Promise<WireAuditRecord[]> =>
      (await ok(`GET /fnd/v1/audit?per_page=${count}&${query}`)).items,
  }
}

export async function tarOf(word: string) {
  const content = Buffer.from(`export default () => '${word}'`)
  await using packed = await packBundle({
    manifest: { version: 1, kind: 'module', entry: 'index.js' },
    files: [{ path: 'index.js', content, isExecutable: false }],
    inputs: [],
  })
  const chunks: Buffer[] = []
  for await (const chunk of packed.chunks()) chunks.push(Buffer.from(chunk))
  return { hash: packed.id, image: `bundle:${packed.id}`, bytes: Buffer.concat(chunks) }
}

export function treeOf(files: Readonly<Record<string, string>>) {
  const manifest = JSON.stringify({ version: 1, kind: 'service', processes: { worker: 'true' } })
  const all = Object.entries({ 'fnd.json': manifest, ...files })
  const idOf = (text: string) => Bun.SHA256.hash(text, 'hex')
  const entries = all.map(([path, text]) => ({ path, id: idOf(text), bytes: text.length }))
  const { hash, objects: index } = buildIndex(completeEntries(entries))
  const objects = new Map([
    ...index,
    ...all.map(([, text]) => [idOf(text), Buffer.from(text)] as const),
  ])
  function framesOf(ids: readonly string[]): Uint8Array {
    const frames: Uint8Array[] = []
    for (let cursor = { at: 0, offset: 0 }; cursor.at < ids.length;) {
      const { block, next } = packBlock(ids, cursor, id => objects.get(id) as Uint8Array)
      frames.push(frameOf(Bun.zstdCompressSync(block)))
      cursor = next
    }
    return Buffer.concat(frames)
  }
  return { hash, image: `bundle:${hash}`, idOf, framesOf, objects }
}

/** Sends what the server asks for, except `withheld`. Returns all that it asked for. */
export async function uploadTree(
  server: Client,
  token: string,
  tree: ReturnType<typeof treeOf>,
  withheld = '',
) {
  const asked: string[] = []
  for (let ids: string[] = []; ;) {
    const line = `POST /fnd/v1/trees/${tree.hash}`
    const { missing } = await server.ok(line, tree.framesOf(ids), {}, token)
    asked.push(...missing)
    ids = missing.filter((id: string) => id !== withheld)
    if (ids.length === 0) return asked
  }
}
