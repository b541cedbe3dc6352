import type { App, Fn } from '../../model/objects.ts'
import { requiresCredential, spaSetting } from '../../model/settings/settings.ts'

/** Everything needed to serve one version of a static site. */
export interface SiteSpec {
  readonly hash: string
  readonly fn: Pick<Fn, 'id' | 'appId' | 'updatedMs'>
  readonly isSpa: boolean
  /** Requests need a credential, so shared caches must not keep the responses. */
  readonly isPrivate: boolean
}

export function siteSpecOf(app: App, fn: Fn, hash: string): SiteSpec {
  const { annotations } = fn
  return {
    hash,
    fn,
    isSpa: annotations[spaSetting] === 'true',
    isPrivate: requiresCredential(app.annotations, annotations),
  }
}
