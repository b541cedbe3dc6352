/**
 * Turns the output of `docker save` into a tree. Docker up to 24, later versions, containerd's
 * store and podman all name and compress layers differently, so layers are found by their content.
 */
import { createHash } from 'node:crypto'
import { open, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline as chain, Readable } from 'node:stream'
import { createGunzip, createZstdDecompress } from 'node:zlib'
import { writeAll } from '../../../base/files/fsync.ts'
import type { SizedFile } from '../../../base/files/hash-file.ts'
import { tryParseJson } from '../../../base/parse/json-text.ts'
import { readTar } from '../../../base/streams/tar.ts'
import type { ImageManifest } from '../../../model/images/stored-image.ts'
import { buildIndex, completeEntries, invalid, type TreeEntry } from '../trees/entries.ts'
import type { ObjectContent, SourceTree } from '../trees/frames.ts'
import { configBytesMax, configPath, layerPathOf, parseImageConfig } from './config.ts'

export interface SavedImage extends SourceTree {
  /** The digest of its configuration, which is its id in Docker's classic store. */
  readonly id: string
  readonly architecture: string
}

interface SavedFile extends SizedFile {
  readonly sha256: string
}

type Chunks = AsyncIterable<Uint8Array>

/** Gets the size of each piece before it is written, and throws to stop the reading. */
type CheckWrite = (bytes: number) => void

/** The tree's objects are files in `dir`, which the caller removes. */
export async function readSavedImage(
  archive: Chunks,
  dir: string,
  checkWrite?: CheckWrite,
): Promise<SavedImage> {
  const files = await extract(archive, dir, checkWrite)
  const small = (name: string): SavedFile => {
    const found = files.get(name)
    if (found !== undefined && found.bytes <= configBytesMax) return found
    throw invalid(`the saved image has no usable ${name}`)
  }
  const listed = Object(tryParseJson(await readFile(small('manifest.json').file, 'utf8')))
  const config = small(listed[0]?.Config ?? 'configuration')
  const { architecture, layers } = parseImageConfig(await readFile(config.file, 'utf8'))
  const manifest: ImageManifest = { version: 1, kind: 'image', architecture }
  const manifestBytes = Buffer.from(JSON.stringify(manifest))
  const manifestId = Bun.SHA256.hash(manifestBytes, 'hex')
  const byHash = new Map(files.values().map(file => [file.sha256, file]))
  const entries: TreeEntry[] = [
    { path: 'fnd.json', id: manifestId, bytes: manifestBytes.length },
    { path: configPath, id: config.sha256, bytes: config.bytes },
  ]
  for (const id of new Set(layers)) {
    const layer = byHash.get(id)
    if (layer === undefined) throw invalid(`the saved image lacks its layer sha256:${id}`)
    entries.push({ path: layerPathOf(id), id, bytes: layer.bytes })
  }
  const index = buildIndex(completeEntries(entries))
  const objects = new Map<string, ObjectContent>([...byHash, ...index.objects])
  objects.set(manifestId, manifestBytes)
  return { hash: index.hash, objects, id: `sha256:${config.sha256}`, architecture }
}

/** Returns the files by their names in the archive, which are never used as paths. */
async function extract(
  archive: Chunks,
  dir: string,
  checkWrite?: CheckWrite,
): Promise<Map<string, SavedFile>> {
  const files = new Map<string, SavedFile>()
  let count = 0
  for await (const { header, content } of readTar(archive)) {
    const path = join(dir, String(++count))
    files.set(header.name, await writeFile(uncompressed(content), path, checkWrite))
  }
  return files
}

async function writeFile(
  chunks: Chunks,
  file: string,
  checkWrite?: CheckWrite,
): Promise<SavedFile> {
  const hasher = createHash('sha256')
  let bytes = 0
  await using handle = await open(file, 'wx', 0o600)
  for await (const chunk of chunks) {
    checkWrite?.(chunk.length)
    hasher.update(chunk)
    bytes += chunk.length
    await writeAll(handle, chunk)
  }
  return { file, bytes, sha256: hasher.digest('hex') }
}

const magicBytes = 4
const codings = [
  { magic: '1f8b08', createDecoder: createGunzip },
  { magic: '28b52ffd', createDecoder: createZstdDecompress },
]

async function* uncompressed(content: Chunks): AsyncGenerator<Uint8Array> {
  const rest = content[Symbol.asyncIterator]()
  let head = Buffer.alloc(0)
  while (head.length < magicBytes) {
    const { done, value } = await rest.next()
    if (done) return yield head
    head = Buffer.concat([head, value])
  }
  async function* whole(): AsyncGenerator<Uint8Array> {
    yield head
    yield* { [Symbol.asyncIterator]: () => rest }
  }
  const coding = codings.find(({ magic }) => head.toString('hex', 0, magicBytes).startsWith(magic))
  if (coding === undefined) return yield* whole()
  // An error destroys the decoder, and so reaches its reader.
  yield* chain(
    Readable.from(whole()),
    coding.createDecoder({ chunkSize: 2 ** 18 }),
    () => undefined,
  )
}
