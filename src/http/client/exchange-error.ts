/** Why an exchange with a function failed before its last byte. */
export type ExchangeFailure =
  /** Nothing listens on the socket. */
  | 'refused'
  /** The connection closed before the response was complete. */
  | 'closed'
  | 'bad-response'
  | 'head-too-large'
  | 'body-too-large'
  /** fnd aborted it: the caller disconnected, or (`timed-out`) the deadline passed. */
  | 'aborted'
  | 'timed-out'

/** The exchange failed before its response was complete. */
export class ExchangeError extends Error {
  override readonly name = 'ExchangeError'
  readonly failure: ExchangeFailure
  constructor(failure: ExchangeFailure) {
    super(`exchange failed: ${failure}`)
    this.failure = failure
  }
}
