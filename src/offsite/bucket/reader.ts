/** Reads a point as the parts of a backup. It never writes to the bucket. */
import { assert, FndError } from '../../base/errors.ts'
import { type BackupContents, type BackupFile, LostPartError } from '../../store/snapshot/backup.ts'
import { downloadStateFile } from '../state/download.ts'
import { mapAhead, type Point, type Repository, type Unreadable } from './repository.ts'

export interface DownloadOptions {
  /** Told of each object that is missing or damaged. */
  readonly onLost?: (file: BackupFile, error: LostPartError) => void
  readonly onProgress?: (doneBytes: number) => void
}

/** `advice` ends the message about a missing or damaged point. */
export async function requirePoint(
  repository: Repository,
  name: string,
  advice: string,
): Promise<Point> {
  const point = await repository.readPoint(name)
  if (typeof point !== 'string') return point
  const message = `${name} in ${repository.bucket.url} is ${point}; ${advice}`
  throw new FndError('offsite-failed', { message })
}

/** Each part must be read once, in order. One that throws `LostPartError` can be skipped. */
export function downloadPoint(
  repository: Repository,
  { head, objects, packed = [] }: Point,
  { onLost, onProgress }: DownloadOptions = {},
): BackupContents {
  const requireContent = (file: BackupFile, name: string, content: Buffer | Unreadable): Buffer => {
    if (typeof content !== 'string') return content
    const error = new LostPartError(name, `${name} in ${repository.bucket.url} is ${content}`)
    onLost?.(file, error)
    throw error
  }
  const objectsOf = ({ sha256 }: BackupFile) => objects[sha256] ?? []
  const plain = head.files.filter(({ path }) => !packed.includes(path))
  // The downloads run ahead across the parts, because many are small.
  const pieces = mapAhead(plain.flatMap(objectsOf), ({ name }) => repository.read(name))
  let position = 0

  async function* piecesOf(file: BackupFile, start: number): AsyncGenerator<Uint8Array> {
    // Skips the pieces of a part that was given up.
    for (; position < start; position++) await pieces.next()
    for (const { name } of objectsOf(file)) {
      const { value } = await pieces.next()
      position += 1
      assert(value !== undefined, 'each object is downloaded')
      yield requireContent(file, name, value)
    }
  }

  let doneBytes = 0
  let pieceCount = 0
  const parts = head.files.map(file => {
    const isPacked = packed.includes(file.path)
    const start = pieceCount
    if (!isPacked) pieceCount += objectsOf(file).length
    async function* chunks(): AsyncGenerator<Uint8Array> {
      const read = async (name: string) => requireContent(file, name, await repository.read(name))
      const source = isPacked ? downloadStateFile(objectsOf(file), read) : piecesOf(file, start)
      for await (const chunk of source) {
        doneBytes += chunk.length
        onProgress?.(doneBytes)
        yield chunk
      }
    }
    return { ...file, chunks }
  })
  return { head, parts }
}
