/**
 * A script in the format `default` reads its request from stdin, prints its response and exits. To
 * run it without a container, the bundle gets an entry point that starts it once per call. The
 * adapter's text is part of the bundle's hash, so changing it redeploys every such function.
 */

import { readFileSync } from 'node:fs'
import type { BundleContent } from '../../bundler/bundle.ts'
import { isWholeApp } from '../../model/manifests/manifest.ts'
import { stdioAdapterPath } from '../../model/manifests/on-node.ts'

const adapter = String.raw`
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const shout = name => name.toUpperCase().replaceAll('-', '_')

export default async request => {
  const prefix = isIron ? '' : 'FN_'
  const env = { ...process.env, BUN_BE_BUN: '1', FN_FORMAT: 'default' }
  if (isIron) for (const [name, value] of Object.entries(env)) env[shout(name)] = value
  env[prefix + 'METHOD'] = request.method
  env[prefix + 'REQUEST_URL'] = request.url
  env[prefix + 'APP_NAME'] = env.FN_APP_NAME
  env[isIron ? 'ROUTE' : 'FN_PATH'] = new URL(request.url).pathname.replace(/^\/[rt]\/[^/]+/, '')
  env[prefix + 'CALL_ID'] = request.headers.get('fn-call-id')
  if (!isIron) env.FN_DEADLINE = request.headers.get('fn-deadline')
  for (const [name, value] of request.headers) {
    env[prefix + 'HEADER_' + shout(name)] = value
    if (!isIron) env['FN_HEADER_' + name.replace(/(?<![^-])[a-z]/g, shout)] = value
  }
  const isInQuery = isIron && request.method === 'GET'
  const payload = isInQuery ? new URL(request.url).searchParams.get('payload') : null
  for (const [name, value] of new URLSearchParams(request.headers.get('fnd-params') ?? '')) {
    env[prefix + 'PARAM_' + shout(name)] = value
  }
  // Scripts open /dev/stdin, which fails on the socket that a child's "pipe" is.
  const stdin = Bun.file(join(tmpdir(), crypto.randomUUID()))
  try {
    await stdin.write(payload ?? (await request.bytes()))
    const command = [process.execPath, join(import.meta.dir, entry)]
    const child = Bun.spawn(command, { env, stdin, stdout: 'pipe', stderr: 'inherit' })
    const [output, code] = await Promise.all([child.stdout.bytes(), child.exited])
    if (code !== 0) throw new Error(entry + ' ended with exit code ' + code)
    const type = !isIron && output[0] === 0x7b ? 'application/json' : 'text/plain'
    return new Response(output, { headers: { 'content-type': type + '; charset=utf-8' } })
  } finally {
    await rm(stdin.name, { force: true })
  }
}
`

export function withStdioAdapter(bundle: BundleContent, isIron: boolean): BundleContent {
  if (isWholeApp(bundle.manifest)) return bundle
  const { kind, entry, cwd, droppedRule } = bundle.manifest
  const code = kind === 'module' ? adapter : adapter.replace('[process.execPath, ', '[')
  const source = `const { entry, isIron } = ${JSON.stringify({ entry, isIron })}${code}`
  return {
    ...bundle,
    manifest: {
      version: 1,
      kind: 'module',
      entry: stdioAdapterPath,
      takes: 'request',
      concurrency: 1,
      ...(cwd && { cwd }),
      ...(droppedRule && { droppedRule }),
    },
    files: [
      ...bundle.files,
      { path: stdioAdapterPath, content: Buffer.from(source), isExecutable: false },
    ],
  }
}

/** Whether the code serves requests by itself, whatever its format says. */
export function isHandler({ manifest, files }: BundleContent): boolean {
  if (manifest.kind !== 'module') return isWholeApp(manifest)
  if (manifest.form === 'fdk' || manifest.listens) return true
  const { content = new Uint8Array() } = files.find(file => file.path === manifest.entry) ?? {}
  const bytes = 'file' in content ? readFileSync(content.file) : Buffer.from(content)
  return /^\s*(export\s|module\.exports\b|exports\.)/m.test(bytes.toString())
}
