/** Uploads a web service file by file: only what the server lacks, compressed. */

import { CliError } from '../../../base/cli-error.ts'
import type { BundleContent } from '../../../bundler/bundle.ts'
import { HashCache } from '../../../bundler/directory/hash-cache.ts'
import { hashAll } from '../../../bundler/directory/hashes.ts'
import { manifestFile } from '../../../bundler/pack.ts'
import type { BundleManifest } from '../../../model/manifests/manifest.ts'
import {
  buildIndex,
  completeEntries,
  objectId,
  type TreeEntry,
} from '../../../store/bundles/trees/entries.ts'
import {
  copyTree,
  framesOf,
  type Missing,
  type ObjectContent,
  type SourceTree,
} from '../../../store/bundles/trees/frames.ts'
import type { FndClient } from '../../client.ts'
import type { Session } from '../../session.ts'
import { checkBytes } from './bundle-size.ts'
import { ProgressBar } from './progress.ts'

/** Returns the bundle's hash. A dry run only computes it. */
export async function uploadTree(
  target: Pick<Session, 'client' | 'terminal'>,
  content: BundleContent<BundleManifest>,
  isDry: boolean,
): Promise<string> {
  const { client, terminal } = target
  await checkLimits(client, content)
  const cache = new HashCache(client.stateDir, content.inputDir, content.files.length)
  try {
    const tree = await treeOf(content, cache, new ProgressBar(terminal, 'reading'))
    cache.save()
    if (!isDry) await sendTree(target, tree)
    return tree.hash
  } catch (cause) {
    if (cause instanceof CliError) throw cause
    cache.remove()
    throw new CliError('failed', `cannot upload the files: ${(cause as Error).message}`, {
      hint: 'stop what writes to the project, check that its files are readable, and retry',
      cause,
    })
  } finally {
    terminal.clearProgress()
  }
}

/** Returns the size of the files that the server lacked. */
export async function sendTree(
  { client, terminal }: Pick<Session, 'client' | 'terminal'>,
  tree: SourceTree,
): Promise<number> {
  const bar = new ProgressBar(terminal, 'uploading')
  let bytes = 0
  await copyTree(missing => {
    bytes = Math.max(bytes, missing.bytes)
    return send(client, tree, missing, bar)
  })
  return bytes
}

async function checkLimits(
  client: FndClient,
  content: BundleContent<BundleManifest>,
): Promise<void> {
  const limits = await client.request('GET /fnd/v1/trees')
  const { files, links = [], dirs = [], manifest } = content
  const ofMounts =
    'make a large folder a volume (x-fnd.mounts in a Compose file) and fill it with fnd volumes cp'
  checkBytes(files, limits.bytes_max, manifest.kind === 'files' ? ofMounts : undefined)
  const count = Math.max(files.length + links.length + 1, dirs.length)
  if (count <= limits.files_max) return
  throw new CliError(
    'failed',
    `the bundle has ${count} files, but the server accepts at most ${limits.files_max}`,
    { hint: 'name what the service does not need in .fndignore' },
  )
}

async function treeOf(
  bundle: BundleContent<BundleManifest>,
  cache: HashCache,
  bar: ProgressBar,
): Promise<SourceTree> {
  const objects = new Map<string, ObjectContent>()
  const entries: TreeEntry[] = (bundle.dirs ?? []).map(path => ({ path }))
  for (const { path, target } of bundle.links ?? []) entries.push({ path, target })
  const files = [manifestFile(bundle), ...bundle.files]
  const onDisk = files.flatMap(({ content }) => (content instanceof Uint8Array ? [] : content))
  const hashes = await hashAll(onDisk, cache, bar)
  for (const { path, content, isExecutable } of files) {
    const isInline = content instanceof Uint8Array
    const sha256 = isInline ? Bun.SHA256.hash(content, 'hex') : (hashes.get(content) ?? '')
    const id = objectId(sha256, isExecutable)
    objects.set(id, content)
    entries.push({ path, id, bytes: isInline ? content.length : content.bytes })
  }
  const index = buildIndex(completeEntries(entries))
  for (const [id, content] of index.objects) objects.set(id, content)
  return { hash: index.hash, objects }
}

async function send(
  client: FndClient,
  tree: SourceTree,
  missing: Missing,
  bar: ProgressBar,
): Promise<Missing> {
  bar.expect(missing.bytes)
  const frames = framesOf(tree, missing.ids, bytes => bar.advance(bytes))
  // `fetch` would report an error of the body as one of the connection.
  let readError: unknown
  const pull = async (stream: ReadableStreamDefaultController<Uint8Array>) => {
    try {
      const { done, value } = await frames.next()
      if (!done) return stream.enqueue(value)
    } catch (cause) {
      readError = cause
    }
    stream.close()
  }
  const response = await client.open('POST /fnd/v1/trees/:hash', {
    hash: tree.hash,
    headers: { 'content-type': 'application/octet-stream' },
    ...(missing.ids.length > 0 && { bytes: new ReadableStream({ pull }) }),
  })
  if (readError !== undefined) throw readError
  if (response.ok) {
    const body = await response.json()
    return { ids: body.missing, bytes: body.missing_bytes }
  }
  const failure = await client.failure(response)
  if (failure.code !== 'bundle-hash-mismatch') throw failure
  const changed = tree.objects.entries().find(([id]) => failure.message.includes(id))?.[1]
  if (changed === undefined || changed instanceof Uint8Array) throw failure
  throw new Error(`${changed.file} changed while it was read`)
}
