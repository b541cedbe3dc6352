/**
 * The adapter for `POST /fnd/v1/projects`. That route matches triggers by name, and runs release
 * commands and trial starts only for the functions that change.
 */

import { nounOf } from '../../../model/fn-noun.ts'
import { startOrderOf } from '../../../model/services/order.ts'
import type { BodyOf } from '../../../wire/client.ts'
import type { FndClient } from '../../client.ts'
import { kindOfUpload } from '../../fn-kinds.ts'
import { findApp } from '../../objects.ts'
import { isUnknownRoute, tooOldError } from '../../provenance.ts'
import type { Session } from '../../session.ts'
import { warnOfResponse } from '../old-servers/first-response.ts'
import { sendTrial } from '../old-servers/node-switch.ts'
import { deployedFrom } from '../report/deployed.ts'
import type { Committed, DeployRequest, UploadedFn } from '../types.ts'

type ProjectBody = BodyOf<'POST /fnd/v1/projects'>

/** Release commands and trial starts may need the private ports, so their services go first. */
export async function projectRequests(
  session: Session,
  fns: readonly UploadedFn[],
  body: ProjectBody,
): Promise<DeployRequest[]> {
  const whole = projectRequest(session, fns, body)
  const servers = body.dry_run || fns.length === 1 ? [] : startOrderOf(body.functions)
  if (servers.length === 0) return [whole]
  // This also refuses a mistake anywhere in the project before a database is touched.
  const { changes } = await send(session, fns, { ...body, dry_run: true })
  // Redis is enabled before a release command, and would restart the database in the middle of it.
  const enablesRedis = body.redis === true && !(await hasRedis(session.client, body.name))
  const changed = changes.filter(({ action }) => action !== 'keep').map(({ name }) => name)
  const part = { ...body, is_whole: false, redis: body.redis || undefined }
  return servers
    .filter(fn => enablesRedis || changed.includes(`${body.name}/${fn.name}`))
    .map(fn => projectRequest(session, fns, { ...part, functions: [fn] }))
    .concat(whole)
}

async function hasRedis(client: FndClient, name: string): Promise<boolean> {
  const app = await findApp(client, name)
  if (app === undefined) return false
  return (await client.request('GET /fnd/v1/apps/:app_id/redis', { app_id: app.id })).enabled
}

function projectRequest(
  session: Session,
  fns: readonly UploadedFn[],
  body: ProjectBody,
): DeployRequest {
  const openReleaseCommands = (signal: AbortSignal) =>
    session.client.open('POST /fnd/v1/projects/release', { body, signal })
  const commit = () => send(session, fns, body)
  return { app: body.name, fns, commit, ...(!body.dry_run && { openReleaseCommands }) }
}

async function send(
  session: Session,
  fns: readonly UploadedFn[],
  body: ProjectBody,
): Promise<Committed> {
  const { client } = session
  const response = await sendTrial(session, {
    send: () => client.open('POST /fnd/v1/projects', { body }),
    blame: name => {
      const fn = fns.find(one => one.name === name)
      return fn && { ...fn, subject: `${nounOf(kindOfUpload(fn))} ${name}` }
    },
  })
  if (!response.ok) {
    const failure = await client.failure(response)
    if (!isUnknownRoute(failure)) throw failure
    throw tooOldError(client.url, 'for projects', 'upgrade it, or name the file of a function')
  }
  const { changes, functions, warnings = [] } = await response.json()
  for (const text of warnings) session.terminal.note(`warning: ${text}`)
  for (const one of functions)
    warnOfResponse(session, `${one.app.name}/${one.fn.name}`, one, response)
  return { response, changes, functions: functions.map(one => deployedFrom(client, one)) }
}
