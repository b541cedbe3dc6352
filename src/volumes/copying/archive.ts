/** The tar in which `fnd volumes cp` sends one file or directory, in either direction. */

import { isUtf8 } from 'node:buffer'
import { closeSync, lstatSync, openSync, read, readdirSync, readlinkSync, readSync } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import { promisify } from 'node:util'
import { FndError } from '../../base/errors.ts'
import { joinChunks } from '../../base/streams/adapters.ts'
import { packTar, type TarEntry, type TarHeader } from '../../base/streams/tar.ts'

/** Files are read, and the tar is passed on, in chunks of about this size. */
const chunkBytes = 256 * 1024
/** Synchronous calls are several times cheaper, and may hold the event loop for this long. */
const turnMs = 5

const readAsync = promisify(read)

/** The extended header of an entry. */
type ExtraFields = Readonly<Record<string, string>>

type OnSpecial = (path: Buffer) => void

export function packPath(path: string, name: string): AsyncGenerator<Uint8Array> {
  return packEntries(entriesOfPath(Buffer.from(path), name))
}

/** Links are sent as links. Sockets, pipes and devices are left out, and given to `onSpecial`. */
export async function* entriesOfPath(
  source: Buffer,
  name: string | Buffer,
  withOwners = false,
  onSpecial?: OnSpecial,
): AsyncGenerator<TarEntry> {
  let turnEndMs = performance.now() + turnMs
  for (const entry of walk(source, Buffer.from(name), withOwners, onSpecial)) {
    yield entry
    if (performance.now() < turnEndMs) continue
    await setImmediate()
    turnEndMs = performance.now() + turnMs
  }
}

function* walk(
  source: Buffer,
  name: Buffer,
  withOwners: boolean,
  onSpecial: OnSpecial | undefined,
): Generator<TarEntry> {
  const stats = lstatSync(source)
  const target = stats.isSymbolicLink() ? readlinkSync(source, 'buffer') : undefined
  const owner = withOwners ? exactFields(stats.uid, stats.gid, stats.mode & 0o1777) : {}
  const header = {
    ...nameFields(name, target, owner),
    mode: stats.mode & 0o777,
    mtime: stats.mtime,
  }
  if (target !== undefined) {
    yield { header: { ...header, type: 'symlink' } }
  } else if (stats.isFile()) {
    const { size } = stats
    const content = () => (size < chunkBytes ? [readSmallFile(source, size)] : readChunks(source))
    yield { header: { ...header, size }, content }
  } else if (stats.isDirectory()) {
    yield { header: { ...header, type: 'directory' } }
    for (const child of readdirSync(source, 'latin1')) {
      const suffix = Buffer.from(`/${child}`, 'latin1')
      yield* walk(
        Buffer.concat([source, suffix]),
        Buffer.concat([name, suffix]),
        withOwners,
        onSpecial,
      )
    }
  } else {
    onSpecial?.(source)
  }
}

/** Reads one byte more than expected, so that a file that has grown fails the tar. */
function readSmallFile(path: Buffer, size: number): Uint8Array {
  const data = Buffer.allocUnsafe(size + 1)
  const fd = openSync(path, 'r')
  try {
    let length = 0
    for (;;) {
      const count = readSync(fd, data, length, data.length - length, null)
      length += count
      if (count === 0 || length >= size) return data.subarray(0, length)
    }
  } finally {
    closeSync(fd)
  }
}

async function* readChunks(path: Buffer): AsyncGenerator<Uint8Array> {
  const fd = openSync(path, 'r')
  try {
    for (;;) {
      const data = Buffer.allocUnsafe(chunkBytes)
      const { bytesRead } = await readAsync(fd, data, 0, data.length, null)
      if (bytesRead === 0) return
      yield data.subarray(0, bytesRead)
    }
  } finally {
    closeSync(fd)
  }
}

export async function* packEntries(entries: AsyncIterable<TarEntry>): AsyncGenerator<Uint8Array> {
  try {
    yield* joinChunks(packTar(entries), chunkBytes)
  } catch (cause) {
    throw new FndError('volume-failed', { detail: (cause as Error).message, cause })
  }
}

/** The tar library takes names as UTF-8, so the bytes of other names go into a PAX field. */
export function nameFields(
  name: Buffer,
  target?: Buffer,
  more: ExtraFields = {},
): Pick<TarHeader, 'name' | 'linkname'> {
  const pax: ExtraFields = {
    ...more,
    ...(!isUtf8(name) && { 'FND.path': name.toString('base64') }),
    ...(target && !isUtf8(target) && { 'FND.linkpath': target.toString('base64') }),
  }
  return {
    name: name.toString(),
    ...(target && { linkname: target.toString() }),
    ...(Object.keys(pax).length > 0 && { pax }),
  }
}

/**
 * PAX fields for the owner and mode. The ordinary fields of a header are too short for large ids,
 * and treat a mode of 0 as missing.
 */
export function exactFields(uid: number, gid: number, mode: number): ExtraFields {
  return { uid: String(uid), gid: String(gid), 'FND.mode': String(mode) }
}

/** The names as Latin-1, in which every byte is one character. */
export function namesOf(header: TarHeader): { name: string; target: string } {
  const pax: ExtraFields = Object(header).pax ?? {}
  const read = (base64: string | undefined, text: string) =>
    (base64 === undefined ? Buffer.from(text) : Buffer.from(base64, 'base64')).toString('latin1')
  return {
    name: read(pax['FND.path'], header.name),
    target: read(pax['FND.linkpath'], header.linkname ?? ''),
  }
}
