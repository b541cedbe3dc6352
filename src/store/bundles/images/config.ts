/** The configuration of a stored image, and the files of its tree. Pure. */
import { tryParseJson } from '../../../base/parse/json-text.ts'
import { invalid, type TreeEntry } from '../trees/entries.ts'

export const configPath = 'config.json'
export const configBytesMax = 4 * 2 ** 20
/** Docker's own limit is 125. */
const layersMax = 256

export interface ImageConfig {
  readonly architecture: string
  /** The SHA-256 of each uncompressed layer in hex, the lowest first. One may occur twice. */
  readonly layers: readonly string[]
  readonly fields: Readonly<Record<string, unknown>>
}

export function layerPathOf(sha256: string): string {
  return `${sha256}.tar`
}

/** Throws `FndError`. */
export function parseImageConfig(text: string): ImageConfig {
  const fields = Object(tryParseJson(text))
  const { architecture, os, rootfs } = fields
  if (os !== 'linux' || typeof architecture !== 'string') {
    throw invalid('it is not an image for Linux')
  }
  const ids: unknown = rootfs?.diff_ids
  if (!Array.isArray(ids) || ids.length > layersMax || !ids.every(isDigest)) {
    throw invalid(`the image must list its layers by SHA-256, and have at most ${layersMax}`)
  }
  return { architecture, layers: ids.map(id => id.slice('sha256:'.length)), fields }
}

function isDigest(value: unknown): value is string {
  return typeof value === 'string' && /^sha256:[0-9a-f]{64}$/.test(value)
}

/** Throws `FndError` unless the tree has the content of every layer that the image lists. */
export function checkImageTree(entries: readonly TreeEntry[], read: (id: string) => string): void {
  const ids = new Map(entries.map(({ path, id }) => [path, id]))
  const configId = ids.get(configPath)
  if (configId === undefined) throw invalid(`the image has no ${configPath}`)
  const absent = parseImageConfig(read(configId)).layers.find(id => ids.get(layerPathOf(id)) !== id)
  if (absent !== undefined) throw invalid(`the image lacks its layer sha256:${absent}`)
}

/** Leaves out unknown fields, because a daemon would take `RootFS` for the checked `rootfs`. */
export function configForDaemon(image: ImageConfig, labels: Record<string, string>): string {
  const { architecture, os, variant, created, history } = image.fields
  const config = Object(image.fields.config)
  return JSON.stringify({
    architecture,
    os,
    variant,
    created,
    history,
    config: { ...config, Labels: { ...config.Labels, ...labels } },
    rootfs: { type: 'layers', diff_ids: image.layers.map(id => `sha256:${id}`) },
  })
}
