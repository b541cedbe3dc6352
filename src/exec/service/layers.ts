/**
 * The same directory in each layer of an image. An overlay copies a whole file when only its owner
 * or mode changes, as by `chown -R`, and such a copy is nothing that the instance wrote.
 */
import type { Stats } from 'node:fs'
import { lstat } from 'node:fs/promises'
import { isSystemError } from '../../linux/errors.ts'

export interface ImageLayers {
  readonly dirs: readonly string[]
  /** When the container was created. No file that was modified later is looked up. */
  readonly untilMs: number
}

export async function layersBelow(layers: ImageLayers, name: string): Promise<ImageLayers> {
  const paths = layers.dirs.map(dir => `${dir}/${name}`)
  const found = await Promise.all(paths.map(statIfPresent))
  return { ...layers, dirs: paths.filter((_, at) => found[at]?.isDirectory()) }
}

/** Whether a layer has the file with the same size and time of modification. */
export async function isFromImage(
  { dirs, untilMs }: ImageLayers,
  name: string,
  { size, mtimeMs }: Stats,
): Promise<boolean> {
  if (mtimeMs > untilMs) return false
  for (const dir of dirs) {
    const original = await statIfPresent(`${dir}/${name}`)
    if (original?.size === size && original.mtimeMs === mtimeMs) return true
  }
  return false
}

async function statIfPresent(path: string): Promise<Stats | undefined> {
  try {
    return await lstat(path)
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}
