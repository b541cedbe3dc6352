/** What the user must know about the project's files in a volume. The API sends this form. */

import * as is from '../../base/shape.ts'

export const syncEventKinds = ['removed', 'kept', 'set-aside'] as const

/** `paths` has the first few of `count` paths, each relative to the named volume. */
const fileList = { count: is.count, paths: is.array(is.text) }
export type FileList = is.Fields<typeof fileList>

export type SyncEvent = is.Infer<typeof isSyncEvent>
const isSyncEvent = is.object({
  id: is.text,
  /**
   * `removed`: the project no longer has the files. `kept`: likewise, but a service had changed
   * them. `set-aside`: two containers had written them, and one version is now in `saved_as`.
   */
  kind: is.literal(...syncEventKinds),
  saved_as: is.optional(is.text),
  ...fileList,
})

export type SyncReport = is.Infer<typeof isSyncReport>
export const isSyncReport = is.object({
  /** The files that both the project and a service have changed. */
  conflicts: is.object(fileList),
  events: is.array(isSyncEvent),
  /** The mounts, as `service:target`, whose files have changed since their service started. */
  overridden: is.array(is.text),
})
