import type { NodeId } from '../../../src/raft/core/types.ts'
import type { Bundles } from '../../../src/store/bundles/bundles.ts'
import { DamagedFiles } from '../../../src/store/damaged-files.ts'
import { partOf } from './partial.ts'

/** What a node keeps across restarts, besides its log and state. */
export interface Host {
  readonly dataDir: string
  readonly files: Set<string>
  readonly skewMs: number
  /** An older release runs today's code too, but announces this version. */
  commandVersion: number
}

export function announcedBy(id: NodeId, { commandVersion }: Host) {
  const name = `node-${id}`
  return { uuid: name, name, peerAddress: name, apiUrl: name, version: '1.0.0', commandVersion }
}

const manifest = { version: 1, kind: 'service', processes: { worker: 'work' } } as const

/** Every bundle is a service with one type of worker, and has no content. */
export function bundlesOf({ files }: Host): Bundles {
  const bundle = { dir: '', manifest }
  const listeners = new Set<(hash: string) => void>()
  return partOf<Bundles>({
    damaged: new DamagedFiles(),
    verify: async () => undefined,
    listStored: async () => new Set(files),
    touch: hash => files.has(hash),
    get: hash => (files.has(hash) ? bundle : undefined),
    tar: hash => (files.has(hash) ? { bytes: 0, chunks: noChunks() } : undefined),
    onStored(listener) {
      listeners.add(listener)
      return () => void listeners.delete(listener)
    },
    async put(hash) {
      files.add(hash)
      for (const listener of listeners) listener(hash)
      return bundle
    },
  })
}

export async function* noChunks(): AsyncGenerator<Uint8Array> {}
