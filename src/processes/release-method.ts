import * as is from '../base/shape.ts'
import { PeerDownload } from '../cluster/link/peer-stream.ts'
import { appShape } from '../model/objects.ts'
import { isPlannedFn } from '../store/state/kinds/secrets/secrets.ts'

/** Runs a function's release command on another node. The body holds its events as JSON lines. */
export const runReleaseMethod = new PeerDownload('release.run', {
  request: is.object({
    app: is.object(appShape),
    fn: isPlannedFn,
    formerNames: is.optional(is.array(is.text)),
  }),
  response: is.unknown,
})
