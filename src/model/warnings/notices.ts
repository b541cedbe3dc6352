/** Notices: the messages that the author of a change gets besides its result. */

/** Programs depend on these codes, so none may change. */
export const noticeCodes = [
  'allowed-app-missing',
  'canary-ended',
  'command-cut-off',
  'database-files-added',
  'database-outside-volume',
  'database-replaced',
  'database-restarts',
  'deploy-overlap',
  'disk-counts-as-memory',
  'files-adopted',
  'files-changed',
  'files-discarded',
  'files-set-aside',
  'first-start-failed',
  'image-mode-unknown',
  'isolation-unavailable',
  'may-not-work',
  'port-chosen',
  'port-published',
  'port-reference-invalid',
  'redis-url-replaced',
  'replicas-share-node',
  'runtime-chosen',
  'secret-overridden',
  'service-address',
  'service-becomes-public',
  'service-name-clash',
  'service-name-unresolved',
  'service-stays-private',
  'setting-inherited',
  'setting-overridden',
  'snapshot-failed',
  'snapshots-pending',
  'snapshots-taken',
  'subfolders-pending',
  'tokens-kept',
  'tokens-revoked',
  'volume-added',
  'volume-not-mounted',
  'volume-path-is-file',
  'volume-path-removed',
  'volume-replaced',
  'volume-reused',
  'volume-shared',
] as const

export type NoticeCode = (typeof noticeCodes)[number]

export interface Notice {
  readonly code: NoticeCode
  /** The line that a command prints. */
  readonly message: string
}

export function notice(code: NoticeCode, message: string): Notice {
  return { code, message }
}

/** With this token in the `Prefer` header, notices are in the response's body, not in a header. */
export const noticesPreference = 'notices'

/** With this token in `Prefer`, a change that would restart a database gets `restarts-database`. */
export const confirmRestartsPreference = 'confirm-restarts'

/**
 * The request header that says how long a move or a drain has waited so far. If it is sent, a long
 * wait gets the response `waits-for-command`.
 */
export const waitedHeader = 'fnd-waited-ms'

export const noticesHeader = 'fnd-notices'
