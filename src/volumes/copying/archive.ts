/** The tar in which `fnd volumes cp` sends one file or directory, in either direction. */

import { isUtf8 } from 'node:buffer'
import { chmodSync, createReadStream, createWriteStream, lchownSync, openSync } from 'node:fs'
import { link, lstat, mkdir, readdir, readlink, symlink, utimes } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { FndError } from '../../base/errors.ts'
import { packTar, readTar, type TarEntry, type TarHeader } from '../../base/streams/tar.ts'
import { writeSparseFile } from './sparse-file.ts'

const linksMax = 20_000

/** The extended header of an entry. */
type ExtraFields = Readonly<Record<string, string>>

export function packPath(path: string, name: string): AsyncGenerator<Uint8Array> {
  return packEntries(entriesOfPath(Buffer.from(path), name))
}

/** Links are sent as links. Sockets, pipes and devices are left out. */
export async function* entriesOfPath(
  source: Buffer,
  name: string | Buffer,
  withOwners = false,
): AsyncGenerator<TarEntry> {
  const stats = await lstat(source)
  const own = Buffer.from(name)
  const target = stats.isSymbolicLink() ? await readlink(source, 'buffer') : undefined
  const owner = withOwners ? exactFields(stats.uid, stats.gid, stats.mode & 0o1777) : {}
  const header = { ...nameFields(own, target, owner), mode: stats.mode & 0o777, mtime: stats.mtime }
  if (target !== undefined) {
    yield { header: { ...header, type: 'symlink' } }
  } else if (stats.isFile()) {
    // A stream cannot open a path that is not UTF-8 by itself.
    const content = () => createReadStream('', { fd: openSync(source, 'r') })
    yield { header: { ...header, size: stats.size }, content }
  } else if (stats.isDirectory()) {
    yield { header: { ...header, type: 'directory' } }
    for (const child of await readdir(source, 'latin1')) {
      const suffix = Buffer.from(`/${child}`, 'latin1')
      yield* entriesOfPath(
        Buffer.concat([source, suffix]),
        Buffer.concat([own, suffix]),
        withOwners,
      )
    }
  }
}

export async function* packEntries(entries: AsyncIterable<TarEntry>): AsyncGenerator<Uint8Array> {
  try {
    yield* packTar(entries)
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
function namesOf(header: TarHeader): { name: string; target: string } {
  const pax: ExtraFields = Object(header).pax ?? {}
  const read = (base64: string | undefined, text: string) =>
    (base64 === undefined ? Buffer.from(text) : Buffer.from(base64, 'base64')).toString('latin1')
  return {
    name: read(pax['FND.path'], header.name),
    target: read(pax['FND.linkpath'], header.linkname ?? ''),
  }
}

/**
 * Unpacks a hostile tar into an empty directory. `admit` throws to refuse more bytes. The tar of an
 * image may have hard links, and its pipes and devices are left out. With `isExact`, zeros become
 * holes, and modes are kept even if they lock the owner out.
 */
export async function unpackInto(
  chunks: AsyncIterable<Uint8Array>,
  dir: string,
  admit?: (bytes: number) => void | Promise<void>,
  {
    withOwners = false,
    isImage = false,
    isExact = false,
    idOffsets = { uid: 0, gid: 0 },
    checkName = (_name: string): void => undefined,
  } = {},
): Promise<void> {
  const links: [target: Buffer, path: Buffer, header: TarHeader][] = []
  const closedDirs: [path: Buffer, mode: number][] = []
  const top = Buffer.from(join(dir, '/')).toString('latin1')
  const pathOf = (name: string): Buffer => {
    const path = join(top, name)
    if (!path.startsWith(top)) throw refusal(`${bytesOf(name)} leads out of the directory`)
    return bytesOf(path)
  }
  const setOwner = (path: Buffer, header: TarHeader) => {
    const { uid = header.uid, gid = header.gid } = Object(header).pax ?? {}
    if (withOwners) lchownSync(path, Number(uid) + idOffsets.uid, Number(gid) + idOffsets.gid)
  }
  const modeOf = (header: TarHeader, least: number): number => {
    const { mode = 0o644 } = header
    return isExact
      ? Number(Object(header).pax?.['FND.mode'] ?? mode) & 0o1777
      : (mode & 0o777) | least
  }
  for await (const { header, content } of readTar(chunks)) {
    const { type, size, mtime } = header
    const { name, target } = namesOf(header)
    checkName(header.name)
    const path = pathOf(name)
    await admit?.(isExact ? 4096 : Math.max(size, 4096))
    const parent = bytesOf(dirname(path.toString('latin1')))
    await mkdir(type === 'directory' ? path : parent, { recursive: true })
    if (type === 'file') {
      if (isExact) await writeSparseFile(path, content, size, admit)
      else await pipeline(content, createWriteStream('', { fd: openSync(path, 'wx') }))
      await utimes(path, mtime, mtime)
      chmodSync(path, modeOf(header, 0o600))
      setOwner(path, header)
      continue
    }
    if (type === 'directory') {
      const mode = modeOf(header, 0o700)
      chmodSync(path, mode | 0o700)
      // The caller must be able to move the directories at the top.
      if ((mode & 0o700) !== 0o700 && name.includes('/')) closedDirs.push([path, mode])
      setOwner(path, header)
    } else if (type === 'symlink' && target && target.length < 4096)
      links.push([bytesOf(target), path, header])
    else if (!isImage) throw refusal(`${header.name} is not a file, a directory or a symbolic link`)
    else if (type === 'link') await link(pathOf(target), path)
    if (links.length > linksMax) throw refusal(`one copy can have at most ${linksMax} links`)
  }
  // Links are created last, when every directory exists, so nothing is created through a link.
  for (const [target, path, header] of links) {
    await symlink(target, path)
    setOwner(path, header)
  }
  for (const [path, mode] of closedDirs.toReversed()) chmodSync(path, mode)
}

function bytesOf(latin1: string): Buffer {
  return Buffer.from(latin1, 'latin1')
}

function refusal(detail: string): FndError {
  return new FndError('volume-refused', { detail })
}
