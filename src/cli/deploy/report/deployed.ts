/** Converts the server's response to what `fnd deploy --json` prints. */

import { shellWord } from '../../../base/shell-word.ts'
import { describePublished, publishSetting } from '../../../model/network/published-ports.ts'
import { privateSetting } from '../../../model/settings/settings.ts'
import type { WireDeploy } from '../../../wire/deploys.ts'
import type { FndClient } from '../../client.ts'
import { endpointOf, httpEndpoint, invokeEndpoint } from '../../objects.ts'
import type { Deployed } from '../types.ts'
import { hostUrlsOf, seenPathsOf } from './addresses.ts'

export function deployedFrom(client: FndClient, stored: WireDeploy): Deployed {
  const { app, fn, trigger, version, widened_from } = stored
  const staged = { url: version.url ?? version.invoke_url, percent: version.percent }
  return {
    app: app.name,
    fn: fn.name,
    app_id: app.id,
    fn_id: fn.id,
    url: trigger === null ? null : (endpointOf(trigger, httpEndpoint) ?? null),
    invoke_url: endpointOf(fn, invokeEndpoint) ?? `${client.url}/invoke/${fn.id}`,
    ...(fn.annotations?.[privateSetting] === true && { private: true }),
    ...hostUrlsOf(client.callsUrl, trigger),
    ...seenPathsOf(client.callsUrl, stored),
    ...(stored.processes && { processes: stored.processes }),
    ...(stored.has_web === false && { has_web: false }),
    ...(stored.tcp && { tcp: stored.tcp }),
    ...(fn.annotations?.[publishSetting] !== undefined && {
      published: describePublished(fn.annotations),
    }),
    version: version.version,
    ...(version.current ? {} : { staged }),
    ...(widened_from === undefined ? {} : { note: widenedNote(stored) }),
  }
}

function widenedNote({ app, fn, trigger, version, widened_from: former }: WireDeploy): string {
  const others = version.current ? 'an earlier version' : 'the current version'
  return (
    `${app.name}/${fn.name}: ${former} became ${trigger?.source} for all versions, ` +
    'and a rollback does not undo that\n' +
    `${others} now sees the path / instead of /t/${app.name}${former}; ` +
    `to undo it, deploy its code with --path ${shellWord(former ?? '')}`
  )
}
