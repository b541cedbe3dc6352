/** Finds out whether a function of the API is a service, for the wording of messages. */
import { CliError } from '../base/cli-error.ts'
import { countOf } from '../base/format.ts'
import { countOfFns, type FnKind, nounOf } from '../model/fn-noun.ts'
import { commandsSetting } from '../model/images/service.ts'
import type { BundleManifest } from '../model/manifests/manifest.ts'
import type { WireFn } from '../wire/objects.ts'
import type { FndClient } from './client.ts'
import type { UploadedFn } from './deploy/types.ts'

type Code = Pick<WireFn, 'image' | 'annotations'>

function kindOfManifest({ kind }: BundleManifest): FnKind {
  return { isService: kind === 'service', isStatic: kind === 'static' }
}

/** Undefined for an image that only its trial start can classify. */
export function kindOfUpload({ content, imageMode }: UploadedFn): FnKind | undefined {
  if (content !== undefined) return kindOfManifest(content.manifest)
  return imageMode === 'detect' ? undefined : { isService: imageMode === 'service' }
}

/** Undefined if the server cannot show the code, which must not fail the command. */
export async function fetchKind(client: FndClient, fn: Code): Promise<FnKind | undefined> {
  const hash = /^bundle:(.*)/.exec(fn.image)?.[1]
  if (hash === undefined) return { isService: Boolean(fn.annotations?.[commandsSetting]) }
  try {
    return kindOfManifest((await client.request('GET /fnd/v1/bundles/:hash', { hash })).manifest)
  } catch (error) {
    if (error instanceof CliError) return undefined
    throw error
  }
}

/** Each kind can cost a request, so more than these are counted together. */
const lookupsMax = 20

/** As in `2 services, 1 function`. */
export async function countByKind(client: FndClient, fns: readonly Code[]): Promise<string> {
  if (fns.length === 0 || fns.length > lookupsMax) return countOfFns(fns.length)
  const kinds = await Promise.all(fns.map(fn => fetchKind(client, fn)))
  if (kinds.includes(undefined)) return countOfFns(fns.length)
  return [...Map.groupBy(kinds, nounOf)].map(([noun, all]) => countOf(all.length, noun)).join(', ')
}
