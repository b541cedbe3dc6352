/** Holds an app's lock, so that no other deploy lands between the steps of this one. */

import { deployIdHeader, noDeployId } from '../../model/access.ts'
import type { WireDeployLock } from '../../wire/deploys.ts'
import { outlastOutage } from '../checks/outage.ts'
import type { FndClient } from '../client.ts'
import { printable } from '../output/terminal-text.ts'
import type { Session } from '../session.ts'

const retryMs = 250
const releaseTimeoutMs = 5000

/**
 * Every request of `session.client` within `work` names the lock. While a node is too old for
 * locks, `work` runs without one. The server chooses the lock's ID unless `wantedId` is given.
 */
export async function withDeployLock<T>(
  session: Session,
  app: string,
  work: () => Promise<T>,
  wantedId?: string,
): Promise<T> {
  const { client } = session
  if (client.deployId !== undefined) return work()
  const id = await acquire(session, app, wantedId)
  if (id === undefined) return work()
  const ended = new AbortController()
  client.deployId = id
  void keepRenewing(client, app, id, ended.signal)
  try {
    return await work()
  } finally {
    client.deployId = undefined
    ended.abort()
    await release(client, app, id)
  }
}

/** Ignores a failure, because the next deploy then finds the lock abandoned. */
async function release(client: FndClient, app: string, id: string): Promise<void> {
  const input = { app, id, signal: AbortSignal.timeout(releaseTimeoutMs) }
  await client.open('DELETE /fnd/v1/deploy-locks/:app/:id', input).catch(() => undefined)
}

async function acquire(
  { client, terminal }: Session,
  app: string,
  wantedId: string | undefined,
): Promise<string | undefined> {
  using _ = terminal.interrupts.explain(() => `${app} was not changed`)
  let lock = await request(client, app, wantedId, true)
  // Without the header, the deploy's own requests would wait for its lock.
  if (lock.has_header === false) {
    terminal.note(`warning: ${app} is not locked, because a proxy removes the header Fnd-Deploy-Id`)
    await release(client, app, lock.id)
    return undefined
  }
  let shown: string | undefined
  while (lock.is_held === false) {
    const subject = [lock.other?.holder, lock.running, lock.missing_nodes].join()
    if (subject !== shown) terminal.note(printable(waitingText(app, lock)))
    shown = subject
    lock = await request(client, app, lock.id, false)
  }
  if (lock.other !== undefined) terminal.note(printable(takeoverText(app, lock)))
  return lock.id
}

async function request(
  client: FndClient,
  app: string,
  id: string | undefined,
  isFirst: boolean,
): Promise<WireDeployLock> {
  const headers = {
    [deployIdHeader]: id ?? noDeployId,
    ...(isFirst && { prefer: 'respond-async' }),
  }
  const open = async () => {
    const response = await client.open('POST /fnd/v1/deploy-locks/:app', { app, headers })
    if (response.status >= 502 && response.status <= 504) throw await client.failure(response)
    return response
  }
  return client.read(await (isFirst ? open() : outlastOutage(open)))
}

/** A lost lock needs no report here, because the server refuses the deploy's next change. */
async function keepRenewing(
  client: FndClient,
  app: string,
  id: string,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    const response = await client
      .open('PUT /fnd/v1/deploy-locks/:app/:id', { app, id, signal })
      .catch(() => undefined)
    if (signal.aborted || [401, 403, 409].includes(response?.status ?? 0)) return
    if (!response?.ok) await Bun.sleep(retryMs)
  }
}

function waitingText(app: string, { other, running, missing_nodes }: WireDeployLock): string {
  const whose = other && `, which ${other.holder} began ${Math.round(other.age_ms / 1000)} s ago`
  return [
    `waiting for another deploy of ${app}${whose ?? ''}`,
    ...(running.length > 0 ? [`it is running the command of ${running.join(' and ')}`] : []),
    ...missing_nodes.map(node => `node ${node} does not respond`),
    `if it is stuck: fnd abort ${app}`,
  ].join('; ')
}

function takeoverText(app: string, { other, missing_nodes }: WireDeployLock): string {
  const fact = `an earlier deploy of ${app} by ${other?.holder} did not reach its end`
  if (missing_nodes.length === 0) return fact
  return `warning: ${fact}, and its job may still be running on node ${missing_nodes.join(' or ')}`
}
