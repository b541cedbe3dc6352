/**
 * One attempt of an action. It sends the changes, and follows each to its outcome with the code
 * that the command line uses.
 */
import { signal } from '@preact/signals'
import { CliError } from '../../base/cli-error.ts'
import { appIdOf, prepareAppCheck } from '../../cli/checks/app-check.ts'
import type { Follower } from '../../cli/checks/follower.ts'
import { followRollouts, readChange } from '../../cli/outcome/rollouts.ts'
import { checkServices, type Expectation } from '../../cli/outcome/service-states.ts'
import {
  confirmRestartsPreference,
  type Notice,
  noticesPreference,
} from '../../model/warnings/notices.ts'
import type { InputOf } from '../../wire/client.ts'
import type { ResultOf, RouteKey } from '../../wire/routes.ts'
import { ApiError, api, errorOf, failureOf, open, responseMsMax, resultOf, send } from './api.ts'

/** The refusals with which the server asks for consent, and the preference that makes it ask. */
export const questions = {
  'restarts-database': confirmRestartsPreference,
  'discards-database': 'confirm-discards',
} as const

/** The lines of each question that the user has been shown. */
export type Consent = Readonly<Partial<Record<keyof typeof questions, readonly string[]>>>

const attemptMsMax = 900_000
/** These respond only when their work is done, or when another deploy has ended. */
const slowRoutes = /\/(drain|snapshots|rollback)$|\/matching-calls\//

export class Attempt {
  /** What the attempt is waiting for. */
  readonly progress = signal('')
  /** The warnings and notes of the server and of the checks. */
  readonly notices = signal<readonly string[]>([])
  /** Ends an attempt that takes too long. */
  readonly signal = AbortSignal.timeout(attemptMsMax)
  /** The server has accepted a change, whatever has happened since. */
  isStored = false
  readonly #consent: Consent
  readonly #follower: Follower

  constructor(consent: Consent) {
    this.#consent = consent
    const note = (text: string): void => {
      if (text.startsWith('warning:')) this.#keep(text)
      else this.progress.value = text
    }
    this.#follower = {
      client: {
        request: (key, ...input) =>
          this.#read(async signal =>
            resultOf<typeof key>(await send(api(key, ...input), signal, {})),
          ),
        openRollouts: path =>
          this.#read(async signal => {
            const response = await open({ method: 'GET', path, body: undefined }, signal)
            return new Response(await response.text(), response)
          }),
        failure: async response => new CliError('failed', (await failureOf(response)).message),
      },
      terminal: { note },
      flags: {},
      noteOnce: line => this.#keep(line),
    }
  }

  /**
   * Resolves when the rollouts of the change have ended. A change that may restart something names
   * what it expects of its services, and then their app is checked too.
   */
  async change<Key extends RouteKey>(
    key: Key,
    input: InputOf<Key>,
    expectation?: Expectation,
  ): Promise<ResultOf<Key>> {
    const follower = this.#follower
    const startsServices = expectation === 'running' || expectation === 'stored'
    const appId = startsServices ? await appIdOf(follower, input) : undefined
    const checkApp = await prepareAppCheck(follower, appId)
    const sentMs = performance.now()
    const { headers, result } = await this.#store(key, input)
    const { changed, rollouts } = readChange(headers, input, sentMs)
    await followRollouts(follower, rollouts)
    if (expectation === 'stopped') await checkServices(follower, changed, expectation)
    else if (expectation && (changed.length > 0 || rollouts))
      await checkApp(changed, expectation, { warnsOfErrors: key.endsWith('/start') })
    return result
  }

  /** Reads what is true now for the whole cluster. */
  get client(): Follower['client'] {
    return this.#follower.client
  }

  async #store<Key extends RouteKey>(
    key: Key,
    input: InputOf<Key>,
  ): Promise<{ headers: Headers; result: ResultOf<Key> }> {
    const asked = Object.entries(questions).filter(([code]) => !(code in this.#consent))
    const prefer = ['respond-async', noticesPreference, ...asked.map(([, one]) => one)].join(', ')
    const signal = slowRoutes.test(key) ? this.signal : AbortSignal.timeout(responseMsMax)
    try {
      const response = await send(api(key, ...([input] as never)), signal, { prefer })
      this.isStored = true
      const result = await resultOf<Key>(response)
      const notices: readonly Notice[] = Object(result).notices ?? []
      for (const line of notices.flatMap(({ message }) => message.split('\n'))) this.#keep(line)
      return { headers: response.headers, result }
    } catch (cause) {
      const { status, code, message } = errorOf(cause)
      // A proxy responds with 502 or 504 if the server stops while it works on the request.
      const isUnknown = status === 0 || (code === '' && status >= 500)
      const doubt = isUnknown ? ' The action may have been carried out.' : ''
      throw new ApiError(status, code, message + doubt)
    }
  }

  /** The checks outlast a short outage, which they recognise by `CliError`. */
  async #read<T>(load: (signal: AbortSignal) => Promise<T>): Promise<T> {
    if (this.signal.aborted)
      throw new ApiError(0, 'timeout', 'The change is stored, but has not ended in 15 minutes.')
    try {
      return await load(AbortSignal.timeout(responseMsMax))
    } catch (cause) {
      throw new CliError('unreachable', errorOf(cause).message)
    }
  }

  #keep(line: string): void {
    const shown = [...this.notices.value, ...Object.values(this.#consent).flat()]
    if (!shown.includes(line)) this.notices.value = [...this.notices.value, line]
  }
}
