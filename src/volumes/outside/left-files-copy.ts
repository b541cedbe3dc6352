/** Copies what an exited process has written. No link is ever followed. */

import { constants } from 'node:fs'
import { mkdir, open } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { Serial } from '../../base/serial.ts'
import type { LeftFiles } from '../../exec/service/left-files.ts'
import { findWritten, type WrittenEntry } from '../../exec/service/written.ts'
import { spaceForVolumes } from '../../store/disk/volume-space.ts'
import { nextDataOffset } from '../disk/system.ts'

const chunkBytes = 256 * 1024

/**
 * If the disk lacks the space for all files, only the directory of `database` is copied. Rejects
 * with `FndError` or a system error.
 */
export async function copyLeftFiles(
  { dirs, cwd }: LeftFiles,
  database: string,
  target: string,
): Promise<void> {
  let { spareBytes } = spaceForVolumes(target)
  const fitsAll = (await findWritten(dirs, cwd)).bytes <= spareBytes
  const wanted = fitsAll ? '' : database.replace(/[^/]*$/, '')
  const reserve = (bytes: number): void => {
    spareBytes -= bytes
    if (spareBytes < 0) throw new FndError('disk-full', { detail: 'the disk is too full' })
  }
  const chunk = Buffer.alloc(chunkBytes)
  const oneAtATime = new Serial()
  // The walk ignores system errors, so the first one is kept for the end.
  const errors: unknown[] = []
  const copy = async ({ path, shown, isEmptyDirectory }: WrittenEntry): Promise<void> => {
    if (errors.length > 0 || !shown.startsWith(wanted)) return
    const to = join(target, shown)
    await mkdir(isEmptyDirectory ? to : dirname(to), { recursive: true })
    if (!isEmptyDirectory) await copyFile(path, to, chunk, reserve)
  }
  const onEntry = (entry: WrittenEntry) =>
    oneAtATime.run(() => copy(entry).catch(error => void errors.push(error)))
  await findWritten(dirs, cwd, { onEntry })
  if (errors.length > 0) throw errors[0]
}

/** Holes stay holes, because a sparse file may be far larger than the disk. */
async function copyFile(
  from: string,
  to: string,
  chunk: Buffer,
  reserve: (bytes: number) => void,
): Promise<void> {
  await using input = await open(from, constants.O_NOFOLLOW | constants.O_NONBLOCK)
  const stats = await input.stat()
  if (!stats.isFile()) return
  reserve(stats.blocks * 512)
  await using output = await open(to, 'w', 0o600)
  await output.truncate(stats.size)
  for (let offset = nextDataOffset(input.fd, 0); offset < stats.size;) {
    const { bytesRead } = await input.read(chunk, 0, chunk.length, offset)
    if (bytesRead === 0) break
    const { bytesWritten } = await output.write(chunk, 0, bytesRead, offset)
    offset = nextDataOffset(input.fd, offset + bytesWritten)
  }
  await output.sync()
}
