/** Builds tars of bundles in memory. */
import { createHash } from 'node:crypto'
import { pack } from 'tar-stream'
import type { TarHeader } from '../../src/base/streams/tar.ts'

export const manifest = JSON.stringify({ version: 1, kind: 'module', entry: 'main.js' })

export type Item = [TarHeader | string, (string | Uint8Array)?]

/** Returns a tar of the items, by default preceded by a module's two files. */
export async function tarOf(
  items: Item[],
  base: Item[] = [
    ['fnd.json', manifest],
    ['main.js', 'code'],
  ],
) {
  const tar = pack()
  for (const [header, contents] of [...base, ...items]) {
    const given = typeof header === 'string' ? { name: header } : header
    tar.entry({ mode: 0o644, ...given }, Buffer.from(contents ?? ''))
  }
  tar.finalize()
  const chunks: Uint8Array[] = []
  for await (const chunk of tar) chunks.push(chunk as Uint8Array)
  return new Uint8Array(Buffer.concat(chunks))
}

export const nameOf = (tar: Uint8Array) =>
  `sha256-${createHash('sha256').update(tar).digest('hex')}`

export async function* inPieces(tar: Uint8Array, bytes = 1000) {
  for (let at = 0; at < tar.length; at += bytes) yield tar.subarray(at, at + bytes)
}
