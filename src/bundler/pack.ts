/** Packs bundle content into a reproducible tar file. */
import { createReadStream } from 'node:fs'
import { type FileHandle, mkdtemp, open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Transform, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type tar from 'tar-stream'
import { writeAll } from '../base/files/fsync.ts'
import { largeTmpDir } from '../base/files/scratch.ts'
import type { BundleContent, BundleFile, BundleLink } from './bundle.ts'

/** A bundle as a tar file. Disposing of it removes the file. */
export interface PackedBundle extends AsyncDisposable {
  /** `sha256-<hex>` over the bytes of the file. */
  readonly id: string
  readonly bytes: number
  chunks(): AsyncIterable<Uint8Array>
}

/**
 * Writes an uncompressed tar whose bytes depend on names, contents and executable bits only:
 * sorted, with no times and no owners. On disk, because a program may be larger than memory allows.
 */
export async function packBundle(bundle: BundleContent): Promise<PackedBundle> {
  const { file, remove } = await openScratchFile()
  try {
    const hasher = new Bun.CryptoHasher('sha256')
    const pack = (await import('tar-stream')).default.pack()
    const hashing = new Transform({
      transform(chunk: Buffer, _encoding, done) {
        hasher.update(chunk)
        done(null, chunk)
      },
    })
    const saving = new Writable({
      highWaterMark: chunkBytes,
      writev(parts, done) {
        writeAll(file, Buffer.concat(parts.map(part => part.chunk))).then(() => done(), done)
      },
    })
    await Promise.all([pipeline(pack, hashing, saving), addAll(pack, bundle)])
    const id = `sha256-${hasher.digest('hex')}`
    const { size: bytes } = await file.stat()
    return { id, bytes, chunks: () => chunksOf(file), [Symbol.asyncDispose]: remove }
  } catch (error) {
    await remove()
    throw error
  }
}

const chunkBytes = 256 * 1024

async function* chunksOf(file: FileHandle): AsyncGenerator<Uint8Array> {
  for (let at = 0; ; ) {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(chunkBytes), 0, chunkBytes, at)
    if (bytesRead === 0) return
    at += bytesRead
    yield buffer.subarray(0, bytesRead)
  }
}

/** The file is unlinked at once, and so disappears however the process exits; not on Windows. */
async function openScratchFile(): Promise<{ file: FileHandle; remove: () => Promise<void> }> {
  const dir = await mkdtemp(join(largeTmpDir(), 'fnd-deploy-'))
  const unlink = () => rm(dir, { recursive: true, force: true })
  const opening = open(join(dir, 'bundle.tar'), 'w+', 0o600)
  const file = await (process.platform === 'win32' ? opening : opening.finally(unlink))
  return { file, remove: () => file.close().then(unlink) }
}

export function manifestFile({ manifest }: BundleContent<object>): BundleFile {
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
