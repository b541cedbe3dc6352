/** Decides which app an image in the daemon was built for. Pure. */
import { fullName, parseReference } from '../../../model/images/reference.ts'
import { builtAsLabel, builtForLabel, ownImageDomain } from '../../../model/images/stored-image.ts'
import type { FoundImage } from './inspect.ts'

const isOwnName = (name: string): boolean => name.startsWith(`${ownImageDomain}/`)

/** The name of the app; undefined if no deploy built the image for one app. */
export function ownerOf({
  labels,
  tags,
  digests,
}: Pick<FoundImage, 'labels' | 'tags' | 'digests'>): string | undefined {
  const app = labels[builtForLabel]
  if (!app) {
    // Earlier releases set no label, so their build may be the very image that another name has.
    const names = [...tags, ...digests]
    return names.every(isOwnName) ? names[0]?.split('/')[1] : undefined
  }
  const builtAs = labels[builtAsLabel] ?? ''
  const given = [builtAs, `localhost/${builtAs}`]
    .flatMap(one => parseReference(one) ?? [])
    .map(fullName)
  // An image that the operator builds on top of it inherits the labels, but has none of its names.
  const isBuild = tags.length === 0 || tags.some(tag => isOwnName(tag) || given.includes(tag))
  return isBuild ? app : undefined
}
