/** The network settings of an app in `fnd apps`: the flag, and what is shown. */
import { InvalidArgumentError } from 'commander'
import {
  allowFromSetting,
  appNames,
  isolatedSetting,
  parseAppNames,
} from '../../model/network/app-network.ts'
import { allowHostSetting, hostTargets } from '../../model/network/host-access.ts'
import type { WireApp, WireNetworkGap } from '../../wire/objects.ts'
import type { FndClient } from '../client.ts'
import { joinValues } from '../flags/options.ts'

export function allowFromFlag(text: string, before: readonly string[] = []): readonly string[] {
  const names = parseAppNames(joinValues(text, before.join()))
  const error = appNames(names)
  if (error !== undefined) throw new InvalidArgumentError(`It ${error}.`)
  return names
}

export function allowHostFlag(text: string, before = ''): string {
  const joined = joinValues(text, before)
  const stored = joined && hostTargets.parse(joined)
  if (stored === undefined) throw new InvalidArgumentError(`Expected ${hostTargets.range}.`)
  return stored
}

interface ShownNetwork {
  readonly isolated: boolean
  readonly allow_from: string[]
  readonly allow_host: string[]
}

export function networkOf({ annotations }: WireApp): ShownNetwork {
  return {
    allow_host: String(annotations?.[allowHostSetting] ?? '')
      .split(',')
      .filter(Boolean),
    isolated: annotations?.[isolatedSetting] === true,
    allow_from: (annotations?.[allowFromSetting] ?? []) as string[],
  }
}

export async function readNetworkGaps(
  client: FndClient,
  app: WireApp,
): Promise<readonly WireNetworkGap[]> {
  return (await client.request('GET /fnd/v1/apps/:app_id/network', { app_id: app.id })).gaps
}

export function networkFields(app: WireApp, gaps: readonly WireNetworkGap[]): [string, string][] {
  const { isolated, allow_from: names, allow_host: targets } = networkOf(app)
  const fields: [string, string][] = [['isolated', isolated ? 'yes' : 'no']]
  if (names.length > 0) fields.push(['allow from', names.join(', ')])
  if (targets.length > 0) fields.push(['allow host', targets.join(', ')])
  for (const { nodes, message } of gaps)
    fields.push(['not in force', `on ${nodes.join(', ')}: ${message}`])
  return fields
}
