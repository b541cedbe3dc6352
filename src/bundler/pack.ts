/** Packs bundle content into a reproducible tar file. */
import { createReadStream } from 'node:fs'
import { type FileHandle, mkdtemp, open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { writeAll } from '../base/files/fsync.ts'
import { largeTmpDir } from '../base/files/scratch.ts'
import { entryOfBytes, packTar, type TarEntry } from '../base/streams/tar.ts'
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
    const saving = new Writable({
      highWaterMark: chunkBytes,
      writev(parts, done) {
        const bytes = Buffer.concat(parts.map(part => part.chunk))
        hasher.update(bytes)
        writeAll(file, bytes).then(() => done(), done)
      },
    })
    const members = [manifestFile(bundle), ...bundle.files, ...(bundle.links ?? [])]
    members.sort((a, b) => (a.path < b.path ? -1 : a.path > b.path ? 1 : 0))
    await pipeline(packTar(members.map(entryOf)), saving)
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
  for (let at = 0; ;) {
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

function entryOf(member: BundleFile | BundleLink): TarEntry {
  const common = { name: member.path, mtime: new Date(0), uid: 0, gid: 0 }
  if ('target' in member)
    return { header: { ...common, linkname: member.target, mode: 0o777, type: 'symlink' } }
  const { content, isExecutable } = member
  const header = { ...common, mode: isExecutable ? 0o755 : 0o644 }
  if (content instanceof Uint8Array) return entryOfBytes(header, content)
  return {
    header: { ...header, size: content.bytes },
    content: () => createReadStream(content.file),
  }
}
