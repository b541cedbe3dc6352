/** The work on trees that a disk thread does. */
import { statSync, writeFileSync } from 'node:fs'
import { FndError } from '../../../base/errors.ts'
import type { BundleLimits } from '../unpack.ts'
import { commit, copyOut } from './commit.ts'
import { type Cursor, compression, frameOf, packBlock } from './frames.ts'
import { Layout } from './layout.ts'
import { hasCheckedBase, mend } from './mend.ts'
import { sweep, writeBlock } from './objects.ts'

const tasks = {
  write(layout: Layout, hash: string, compressed: Uint8Array, freeBytesMin: number): number {
    writeFileSync(`${layout.pending}/${hash}`, '\n')
    return writeBlock(layout, compressed, freeBytesMin)
  },
  commit(layout: Layout, hash: string, limits: BundleLimits, freeBytesMin: number) {
    writeFileSync(`${layout.pending}/${hash}`, '\n')
    return commit(layout, hash, limits, freeBytesMin)
  },
  read(layout: Layout, ids: readonly string[], from: Cursor) {
    const { block, next } = packBlock(ids, from, id => {
      const file = layout.object(id)
      return { file, bytes: statSync(file).size }
    })
    return { frame: frameOf(Bun.zstdCompressSync(block, compression)), next }
  },
  hasCheckedBase,
  mend,
  copyOut,
  sweep,
}

export type TreeTasks = typeof tasks

export interface TreeRequest {
  readonly kind: 'tree'
  readonly dir: string
  readonly task: keyof TreeTasks
  readonly args: readonly unknown[]
}

/** An `FndError` loses its class between threads, so it is returned as its fields. */
export interface TreeResult {
  readonly value?: unknown
  readonly refusal?: Pick<FndError, 'code' | 'detail'>
}

export function runTreeTask({ dir, task, args }: TreeRequest): TreeResult {
  try {
    return { value: Reflect.apply(tasks[task], undefined, [new Layout(dir), ...args]) }
  } catch (cause) {
    if (cause instanceof FndError) return { refusal: { code: cause.code, detail: cause.detail } }
    throw cause
  }
}
