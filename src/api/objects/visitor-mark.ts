/**
 * Adapts the writes of functions to the nodes and clients of 0.9.0, for which a port in both `port`
 * and `tcp` is closed to visitors unless the service has a marker. Delete this file when the floor
 * rises above that release.
 */

import type { Annotations, Fn } from '../../model/objects.ts'
import {
  isHttpPortAlsoPrivate,
  sharedPortMarker,
  tcpOnlySetting,
  tcpOnlySince,
} from '../../model/services/visitors.ts'
import { restoringSetting } from '../../model/settings/settings.ts'
import { mergeAnnotations } from '../../store/state/patch.ts'
import type { Reads } from '../../store/state/state.ts'

/** `write` is a new function, or a patch of `old`. */
export function withVisitorMark<W extends { readonly annotations?: Annotations }>(
  state: Pick<Reads, 'app' | 'clusterVersion'>,
  appId: string,
  write: W,
  old?: Fn,
): W {
  const { annotations } = write
  if (annotations === undefined) return write
  const namesPortTwice = (base: Annotations = {}): boolean =>
    isHttpPortAlsoPrivate({ annotations: mergeAnnotations(base, annotations) })
  const marked = (key: string): W => ({ ...write, annotations: { ...annotations, [key]: 'true' } })
  const isRestoring = restoringSetting in (state.app(appId)?.annotations ?? {})
  if (state.clusterVersion() < tcpOnlySince) {
    const isNew = namesPortTwice(old?.annotations) && !(old && isHttpPortAlsoPrivate(old))
    return isNew && !isRestoring ? marked(sharedPortMarker) : write
  }
  // A client of 0.9.0 does not migrate a backup, and a later one states the setting.
  const isOpen = annotations[sharedPortMarker] === 'true' || annotations[tcpOnlySetting] === 'false'
  return isRestoring && namesPortTwice() && !isOpen ? marked(tcpOnlySetting) : write
}
