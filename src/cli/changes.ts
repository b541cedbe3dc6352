/**
 * Sends the changes that may replace instances. The server responds once a change is stored, and
 * names what is left to wait for: its rollouts, and then the states of its services.
 */
import type { InputOf } from '../wire/client.ts'
import type { ResultOf, RouteKey } from '../wire/routes.ts'
import { appIdOf, prepareAppCheck } from './checks/app-check.ts'
import type { RouteResponse } from './client.ts'
import { type Change, followRollouts, readChange } from './outcome/rollouts.ts'
import type { Session } from './session.ts'

export const unansweredText =
  'the server has not responded yet; fnd audit shows whether it made the change'

/** Returns the response, whatever its status, and waits for nothing else. */
export async function sendChange<Key extends RouteKey>(
  { client, terminal }: Session,
  key: Key,
  input: InputOf<Key> & { readonly signal?: AbortSignal },
  describeInterruption = () => unansweredText,
): Promise<Change & { readonly response: RouteResponse<Key> }> {
  using _ = terminal.interrupts.explain(describeInterruption)
  const sentMs = performance.now()
  const options = { ...input, headers: { prefer: 'respond-async' } }
  const response = await client.open(key, ...([options] as never))
  return { response, ...readChange(response.headers, input, sentMs) }
}

/** For one of several changes. Throws `CliError` if it is refused, or if a rollout fails. */
export async function changeAndFollow<Key extends RouteKey>(
  session: Session,
  key: Key,
  input: InputOf<Key>,
): Promise<Change & { readonly result: ResultOf<Key> }> {
  const { response, ...change } = await sendChange(session, key, input)
  const result = await session.client.read(response)
  await followRollouts(session, change.rollouts)
  return { ...change, result }
}

/** Like `changeAndFollow`, and then checks the app if the change has restarted anything. */
export async function changeAndWait<Key extends RouteKey>(
  session: Session,
  key: Key,
  input: InputOf<Key>,
): Promise<ResultOf<Key>> {
  const checkApp = await prepareAppCheck(session, await appIdOf(session, input))
  const { result, changed, rollouts } = await changeAndFollow(session, key, input)
  if (changed.length > 0 || rollouts !== undefined) await checkApp(changed, 'stored')
  return result
}

/** Stops or starts the functions in this order. Returns the ids to check afterwards. */
export async function switchFns(
  session: Session,
  verb: 'stop' | 'start' | 'resume',
  fnIds: readonly string[],
): Promise<string[]> {
  const route = `POST /fnd/v1/fns/:fn_id/${verb === 'stop' ? 'stop' : 'start'}` as const
  // `resume` undoes a stop that was part of another command, which must not repeat a seed.
  const more = verb === 'resume' && { query: { keep_finished: 'true' } }
  const changed: string[] = []
  for (const id of fnIds)
    changed.push(...(await changeAndFollow(session, route, { fn_id: id, ...more })).changed)
  return changed
}
