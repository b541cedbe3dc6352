/**
 * The packs of a snapshot for which the disk has no room. Each is stored as a recipe, which says
 * where its bytes are in the volume's files. They can be read for as long as nothing writes there.
 */

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import type { PackRange, PackRow } from './format.ts'
import { type ChunkOrigin, type PackSink, packBytesMax } from './pack-writer.ts'
import { Handle, readFully } from './walk.ts'

interface FileRange extends ChunkOrigin {
  bytes: number
}

/** A range of a file, or literal bytes in Base64 for the index, which is in no file. */
type Ingredient = FileRange | string

export class RecipeWriter implements PackSink {
  bytes = 0
  readonly #dir: string
  readonly #finished: PackRow[] = []
  #recipe: Ingredient[] = []
  #hasher = new Bun.CryptoHasher('sha256')
  #id = 1
  #offset = 0

  constructor(dir: string) {
    this.#dir = dir
  }

  append(data: Uint8Array, origin?: ChunkOrigin): PackRange {
    if (this.#offset >= packBytesMax) this.#finishPack()
    const last = this.#recipe.at(-1)
    if (origin === undefined) this.#recipe.push(Buffer.from(data).toString('base64'))
    else if (typeof last === 'object' && isContinuedBy(last, origin)) last.bytes += data.length
    else this.#recipe.push({ ...origin, bytes: data.length })
    this.#hasher.update(data)
    this.#offset += data.length
    this.bytes += data.length
    return [this.#id, this.#offset - data.length, data.length]
  }

  publish(): PackRow[] {
    if (this.#offset > 0) this.#finishPack()
    return this.#finished.splice(0)
  }

  #finishPack(): void {
    const hash = this.#hasher.digest('hex')
    writeFileSync(join(this.#dir, hash), JSON.stringify(this.#recipe))
    this.#finished.push({ id: this.#id, hash, bytes: this.#offset })
    this.#hasher = new Bun.CryptoHasher('sha256')
    this.#recipe = []
    this.#id += 1
    this.#offset = 0
  }
}

/** Builds a pack from its recipe. The caller must check the result against the pack's hash. */
export function readUnwrittenPack(files: string, recipePath: string, bytes: number): Uint8Array {
  const recipe: Ingredient[] = JSON.parse(readFileSync(recipePath, 'utf8'))
  const pack = Buffer.alloc(bytes)
  let at = 0
  for (const one of recipe) {
    if (typeof one === 'string') at += pack.write(one, at, 'base64')
    else at += readRange(files, one, pack.subarray(at, at + one.bytes))
  }
  return pack
}

function isContinuedBy(range: FileRange, { path, offset }: ChunkOrigin): boolean {
  return range.path === path && range.offset + range.bytes === offset
}

function readRange(files: string, { path, offset }: FileRange, into: Uint8Array): number {
  using handles = new DisposableStack()
  let handle: Handle | undefined = handles.use(new Handle(files))
  for (const name of path.split('/').slice(1)) {
    if (!handle?.stats.isDirectory()) throw changedError(path)
    // Without root, `open` temporarily grants the permission to enter the directory.
    handle.open()
    handle = handles.use(handle.child(name))
  }
  if (!handle?.stats.isFile()) throw changedError(path)
  return readFully(handle.open(), into, offset)
}

function changedError(path: string): FndError {
  return new FndError('volume-failed', { detail: `${path} has changed while it was being read` })
}
