/** Packs bundle content into a reproducible tar file. */
import { createReadStream, createWriteStream } from 'node:fs'
import { type FileHandle, mkdtemp, open, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Transform, type Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type tar from 'tar-stream'
import type { BundleContent, BundleFile, BundleLink } from './bundle.ts'

/** A bundle as a tar file. Disposing of it removes the file. */
export interface PackedBundle extends AsyncDisposable {
  /** `sha256-<hex>` over the bytes of the file. */
  readonly id: string
  readonly path: string
  readonly bytes: number
}

/**
 * Writes an uncompressed tar whose bytes depend on names, contents and executable bits only:
 * sorted, with no times and no owners. On disk, because a program may be larger than memory allows.
 */
export async function packBundle(bundle: BundleContent): Promise<PackedBundle> {
  const file = await openUnlinkedFile()
  const path = `/proc/self/fd/${file.fd}`
  const remove = () => file.close()
  try {
    const hasher = new Bun.CryptoHasher('sha256')
    const hashing = new Transform({
      transform(chunk: Buffer, _encoding, done) {
        hasher.update(chunk)
        done(null, chunk)
      },
    })
    const pack = (await import('tar-stream')).default.pack()
    await Promise.all([pipeline(pack, hashing, createWriteStream(path)), addAll(pack, bundle)])
    const id = `sha256-${hasher.digest('hex')}`
    return { id, path, bytes: (await file.stat()).size, [Symbol.asyncDispose]: remove }
  } catch (error) {
    await remove()
    throw error
  }
}

/** Opens an unlinked temporary file, which disappears however the process exits. */
async function openUnlinkedFile(): Promise<FileHandle> {
  const dir = await mkdtemp(join(tmpdir(), 'fnd-deploy-'))
  try {
    return await open(join(dir, 'bundle.tar'), 'w', 0o600)
  } finally {
    await rm(dir, { recursive: true })
  }
}

export function manifestFile({ manifest }: BundleContent): BundleFile {
  const content = new TextEncoder().encode(`${JSON.stringify(manifest)}\n`)
  return { path: 'fnd.json', content, isExecutable: false }
}

async function addAll(pack: tar.Pack, bundle: BundleContent): Promise<void> {
  const entries = [manifestFile(bundle), ...bundle.files, ...(bundle.links ?? [])]
  entries.sort((a, b) => (a.path < b.path ? -1 : a.path > b.path ? 1 : 0))
  try {
    for (const entry of entries) {
      if ('target' in entry) addLink(pack, entry)
      else await add(pack, entry)
    }
    pack.finalize()
  } catch (error) {
    // Also closes the other side of the pipe, which would otherwise wait for more.
    pack.destroy(error as Error)
    throw error
  }
}

const neutralMetadata = { mtime: new Date(0), uid: 0, gid: 0 } as const

function addLink(pack: tar.Pack, { path, target }: BundleLink): void {
  pack.entry({ ...neutralMetadata, name: path, linkname: target, mode: 0o777, type: 'symlink' })
}

async function add(pack: tar.Pack, file: BundleFile): Promise<void> {
  const isBytes = file.content instanceof Uint8Array
  const size = isBytes ? (file.content as Uint8Array).byteLength : contentBytes(file)
  const header = {
    name: file.path,
    size,
    mode: file.isExecutable ? 0o755 : 0o644,
    type: 'file',
    ...neutralMetadata,
  } as const
  const { promise, resolve, reject } = Promise.withResolvers<void>()
  const entry = pack.entry(header, error => (error ? reject(error) : resolve())) as Writable
  if (file.content instanceof Uint8Array) entry.end(Buffer.from(file.content))
  else await pipeline(createReadStream(file.content.file), entry)
  await promise
}

function contentBytes(file: BundleFile): number {
  return file.content instanceof Uint8Array ? file.content.byteLength : file.content.bytes
}
