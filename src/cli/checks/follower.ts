/**
 * What it takes to follow a change to its outcome. The command line's `Session` is a `Follower`,
 * and so is an action of the console. The files that use it must therefore run in a browser too.
 */
import type { CliError } from '../../base/cli-error.ts'
import type { InputArguments } from '../../wire/client.ts'
import type { ResultOf, RouteKey } from '../../wire/routes.ts'

/** Its body has the route's type only if the status is a success. */
export interface JsonResponse<Key extends RouteKey> extends Response {
  readonly json: () => Promise<ResultOf<Key>>
}

/** The methods throw `CliError` if the server does not respond. */
export interface FollowingClient {
  /** Throws `CliError` unless the response is a success. */
  request<Key extends Extract<RouteKey, `GET ${string}`>>(
    key: Key,
    ...input: InputArguments<Key>
  ): Promise<ResultOf<Key>>
  openRollouts(path: string): Promise<JsonResponse<'GET /fnd/v1/fns/:fn_id/rollouts'>>
  failure(response: Response): Promise<CliError>
}

export interface Progress {
  /** Shows a step, or a line that begins with `warning:`. */
  note(text: string): void
  /** Only the command line can be interrupted. */
  readonly interrupts?: { explain(describe: () => string): Disposable }
}

export interface Follower {
  readonly client: FollowingClient
  readonly terminal: Progress
  readonly flags: {
    readonly wait?: unknown
    readonly check?: unknown
    readonly stopFirst?: boolean
  }
  noteOnce(line: string): void
}

export function sleep(ms: number): Promise<void> {
  return new Promise(resolve => setTimeout(resolve, ms))
}
