/** Uploads a bundle unless the server has it: a whole directory by file, other code as a tar. */

import { Readable } from 'node:stream'
import { CliError } from '../../../base/cli-error.ts'
import type { BundleContent } from '../../../bundler/bundle.ts'
import { type PackedBundle, packBundle } from '../../../bundler/pack.ts'
import { isWholeApp } from '../../../model/manifests/manifest.ts'
import { bundleFilesMax } from '../../../model/objects.ts'
import type { Session } from '../../session.ts'
import { checkBundleSize } from './bundle-size.ts'
import { ProgressBar } from './progress.ts'

type Uploader = Pick<Session, 'client' | 'terminal'>

/** Returns the name of the image. A dry run only computes it. */
export async function uploadBundle(
  target: Uploader,
  content: BundleContent,
  isDry = false,
): Promise<string> {
  if (isWholeApp(content.manifest)) {
    const { uploadTree } = await import('./tree.ts')
    return `bundle:${await uploadTree(target, content, isDry)}`
  }
  checkFileCount(content)
  await checkBundleSize(target.client, content.files)
  await using packed = await packBundle(content)
  if (!isDry) await uploadTar(target, packed)
  return `bundle:${packed.id}`
}

function checkFileCount({ files, links = [] }: BundleContent): void {
  // The manifest is an entry too.
  const count = files.length + links.length + 1
  if (count <= bundleFilesMax) return
  throw new CliError('usage', `the bundle has ${count} files, and the limit is ${bundleFilesMax}`, {
    hint: 'leave files out with --exclude, or deploy a web service with --start',
  })
}

export async function uploadTar(
  { client, terminal }: Uploader,
  packed: Pick<PackedBundle, 'id' | 'bytes' | 'chunks'>,
): Promise<void> {
  const head = await client.open('HEAD /fnd/v1/bundles/:hash', { hash: packed.id })
  if (head.ok) return
  if (head.status !== 404) {
    // A response to HEAD has no body, so the reason is fetched with GET.
    const refusal = await client.open('GET /fnd/v1/bundles/:hash', { hash: packed.id })
    if (!refusal.ok) throw await client.failure(refusal)
    await refusal.body?.cancel()
    throw new CliError('failed', `looking up bundle ${packed.id} failed with status ${head.status}`)
  }
  const bar = new ProgressBar(terminal, 'uploading')
  bar.expect(packed.bytes)
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for await (const chunk of packed.chunks()) {
      bar.advance(chunk.byteLength)
      yield chunk
    }
  }
  const response = await client.open('PUT /fnd/v1/bundles/:hash', {
    hash: packed.id,
    headers: { 'content-type': 'application/x-tar' },
    bytes: Readable.toWeb(Readable.from(chunks())) as unknown as ReadableStream,
  })
  terminal.clearProgress()
  if (!response.ok) throw await client.failure(response)
}
