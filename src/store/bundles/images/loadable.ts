/** Turns a stored image into an archive for `docker load`. */
import { createReadStream } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { entryOfBytes, packTar, type TarEntry } from '../../../base/streams/tar.ts'
import { invalid } from '../trees/entries.ts'
import type { Trees } from '../trees/trees.ts'
import {
  configForDaemon,
  configPath,
  type ImageConfig,
  layerPathOf,
  parseImageConfig,
} from './config.ts'

export async function readImageConfig(trees: Trees, hash: string): Promise<ImageConfig> {
  for await (const { entries } of trees.pages(hash)) {
    const id = entries.find(({ path }) => path === configPath)?.id
    if (id !== undefined) return parseImageConfig(await readFile(trees.layout.object(id), 'utf8'))
  }
  throw invalid(`the image has no ${configPath}`)
}

export function loadableArchive(
  trees: Trees,
  image: ImageConfig,
  { tag, labels }: { readonly tag: string; readonly labels: Record<string, string> },
): AsyncGenerator<Uint8Array> {
  async function* entries(): AsyncGenerator<TarEntry> {
    const listed = { Config: configPath, RepoTags: [tag], Layers: image.layers.map(layerPathOf) }
    yield entryOfBytes({ name: configPath }, configForDaemon(image, labels))
    for (const id of new Set(image.layers)) {
      const file = trees.layout.object(id)
      const { size } = await stat(file)
      yield { header: { name: layerPathOf(id), size }, content: () => createReadStream(file) }
    }
    // The manifest comes last, so that a daemon refuses an archive that was cut short.
    yield entryOfBytes({ name: 'manifest.json' }, JSON.stringify([listed]))
  }
  return packTar(entries())
}
