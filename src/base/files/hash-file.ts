import { closeSync, openSync, readSync } from 'node:fs'

let chunk: Uint8Array | undefined

export interface FileHash {
  /** In hex. */
  readonly sha256: string
  readonly bytes: number
}

/** A small file that has the `expectedBytes` takes one read. */
export function hashFile(
  path: string | Buffer,
  expectedBytes?: number,
  onRead?: (bytes: number) => void,
): FileHash {
  chunk ??= new Uint8Array(2 ** 20)
  let hasher: Bun.CryptoHasher | undefined
  const fd = openSync(path, 'r')
  try {
    for (let bytes = 0; ;) {
      const count = readSync(fd, chunk, 0, chunk.length, bytes)
      onRead?.(count)
      if (bytes === 0 && count === expectedBytes && count < chunk.length) {
        return { sha256: Bun.SHA256.hash(chunk.subarray(0, count), 'hex'), bytes: count }
      }
      hasher ??= new Bun.CryptoHasher('sha256')
      if (count === 0) return { sha256: hasher.digest('hex'), bytes }
      hasher.update(chunk.subarray(0, count))
      bytes += count
    }
  } finally {
    closeSync(fd)
  }
}

export interface SizedFile {
  readonly file: string
  readonly bytes: number
}

/** The SHA-256 of a file, which must still have the size that it was listed with. */
export function hashUnchanged({ file, bytes }: SizedFile): string {
  const found = hashFile(file, bytes)
  if (found.bytes !== bytes) throw new Error(`${file} changed while it was read`)
  return found.sha256
}
