/**
 * Tar archives as async iterables. The library has streams of its own kind, whose errors and early
 * ends differ from Node's, so they do not leave this file.
 */
import type { Extract, Header, Pack } from 'tar-stream'
import { assert } from '../errors.ts'

export type TarHeader = Partial<Header> & Pick<Header, 'name'>
type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>
type Sink = ReturnType<Pack['entry']>

export interface TarEntry {
  readonly header: TarHeader
  /** Opens the content, which must have the header's size. */
  readonly content?: () => Chunks
}

export interface ReadEntry {
  readonly header: Header
  /** Before the next entry, read all of the content or none. */
  readonly content: AsyncIterable<Uint8Array>
}

export function entryOfBytes(header: TarHeader, content: Uint8Array | string): TarEntry {
  const bytes = typeof content === 'string' ? Buffer.from(content) : content
  return { header: { ...header, size: bytes.length }, content: () => [bytes] }
}

/** Throws instead of ending the archive if an entry fails, so that it never looks complete. */
export async function* packTar(
  entries: AsyncIterable<TarEntry> | Iterable<TarEntry>,
): AsyncGenerator<Uint8Array, void, undefined> {
  const archive = (await import('tar-stream')).default.pack()
  const addAll = async (): Promise<void> => {
    for await (const entry of entries) await addEntry(archive, entry)
    archive.finalize()
  }
  const packing = addAll().catch(cause => archive.destroy(cause))
  try {
    yield* archive as AsyncIterable<Uint8Array>
  } finally {
    archive.destroy()
    await packing
  }
}

/** An error of `chunks` is thrown as it is, also from the content that was being read. */
export async function* readTar(chunks: Chunks): AsyncGenerator<ReadEntry, void, undefined> {
  const archive = (await import('tar-stream')).default.extract()
  const closed = Promise.withResolvers<Error | undefined>()
  archive.on('error', closed.resolve).on('close', () => closed.resolve(undefined))
  let isReading = false
  writeChunks(chunks, archive).catch(cause => archive.destroy(cause))
  for await (const entry of archive) {
    async function* content(): AsyncGenerator<Uint8Array> {
      // The library never ends the content of a directory that claims to have some.
      if (entry.header.type === 'directory') return
      try {
        isReading = true
        yield* entry as AsyncIterable<Uint8Array>
        isReading = false
      } catch (cause) {
        archive.destroy(cause as Error)
        throw (await closed.promise) ?? cause
      }
    }
    yield { header: entry.header, content: content() }
    // Leaving the content early destroys the archive, whose iterator would then wait forever.
    assert(!isReading, 'the content of a tar entry is read to its end, or not at all')
    entry.resume()
  }
}

async function addEntry(archive: Pack, { header, content }: TarEntry): Promise<void> {
  const written = Promise.withResolvers<Error | null | undefined>()
  // The library changes the header that it is given.
  const sink = archive.entry({ ...header }, written.resolve)
  sink.on('error', written.resolve)
  await writeChunks(content?.() ?? [], sink)
  const error = await written.promise
  if (error) throw error
}

async function writeChunks(chunks: Chunks, to: Sink | Extract): Promise<void> {
  const sink = to as Sink
  let drained = Promise.withResolvers<void>()
  sink.on('drain', () => drained.resolve()).on('close', () => drained.resolve())
  for await (const chunk of chunks) {
    if (chunk.length > 0 && !sink.destroying && !sink.write(chunk)) {
      drained = Promise.withResolvers()
      await drained.promise
    }
    if (sink.destroying) throw new Error('the archive was closed early')
  }
  sink.end(undefined)
}
