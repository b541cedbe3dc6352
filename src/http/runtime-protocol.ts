/**
 * How fnd calls a handler in its own runtime. Both ends always belong to the same executable.
 *
 * Headers travel under their own names in both directions, so that neither end has to rename them.
 * What HTTP would change or act on travels apart: in a request as `CallMetadata`, and in a response
 * under `escapePrefix`. The response's status is 200 unless the handler has thrown.
 */

/** Holds `CallMetadata` as JSON. A request without it is a trigger's, exactly as it was sent. */
export const metadataHeader = 'fnd-call'

/** In each list of headers, lower-case name and value alternate. */
export interface CallMetadata {
  /** The URL as the caller requested it. Undefined for a call by id. */
  readonly url?: string | undefined
  /** Set only together with `escaped`. */
  readonly method?: string | undefined
  /** The mount path, for a trigger whose path ends in `*`. */
  readonly prefix?: string | undefined
  /**
   * The caller's headers that the runtime's server would act on, such as `Expect`. Undefined if the
   * request has the caller's own method and headers. Otherwise it is a POST, or for a WebSocket
   * handshake a GET, whose `Host` and framing are fnd's.
   */
  readonly escaped?: readonly string[] | undefined
  /**
   * Set unless the body is valid UTF-8. Bun reads a body much faster as text than as bytes, but
   * would replace the invalid ones.
   */
  readonly mayBeBinary?: true | undefined
  /** The further headers of a call by id that describes a request with `Fn-Http-…` headers. */
  readonly outer?: readonly string[] | undefined
}

/**
 * An end query is a request with this value in place of a ticket, and with the id of an earlier
 * call. The runtime responds when the handler of that call has ended. The path matters only for
 * servers that have no fallback for unknown routes.
 */
export const endQuery = { ticket: 'end', path: '/.fnd/call-end' } as const

/** Holds the handler's status, unless that is 200. */
export const statusHeader = 'fn-http-status'

/** A response's header with this prefix is passed on as it is; so is the status. */
export const escapePrefix = 'fn-http-'

/** The headers that the runtime's server adds to a response. A handler's own are escaped. */
export const serverHeaders: ReadonlySet<string> = new Set([
  'connection',
  'content-disposition',
  'content-length',
  'content-range',
  'date',
  'keep-alive',
  'transfer-encoding',
])
