/**
 * Stops a deploy that gives a host name to a service which lacks the secrets or the volumes of the
 * one that it drops. A renamed service would otherwise go live without its keys or its data.
 */
import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import type { VolumeLayout } from '../../../model/named-volumes/layout.ts'
import { hostSetting } from '../../../model/routing/hosts.ts'
import { stoppedSetting } from '../../../model/services/stopped.ts'
import { namedMounts } from '../../../model/settings/container-setting-types.ts'
import { deployedSecretsKey } from '../../../model/settings/settings.ts'
import { layoutSetting, namedVolumesSetting } from '../../../model/volumes/volume-settings.ts'
import type { WireApp, WireFn } from '../../../wire/objects.ts'
import { domainsOf } from '../../apps/domains.ts'
import { listPendingSecrets } from '../../apps/secret-owners.ts'
import type { FndClient } from '../../client.ts'
import { isDatabase, listSecrets, listTriggers, volumePathsOf } from '../../objects.ts'
import { printable } from '../../output/terminal-text.ts'
import type { Session } from '../../session.ts'
import type { DeployOptions, FnSource } from '../types.ts'

export interface HandoverFacts {
  readonly app: WireApp
  readonly stored: readonly WireFn[]
  /** The functions that the project no longer names. */
  readonly dropped: readonly WireFn[]
  readonly wanted: readonly FnSource[]
}

interface Handover {
  readonly host: string
  readonly former: WireFn
  readonly successor: FnSource
}

interface Lack {
  readonly what: string
  /** How to carry it over. */
  readonly advice: string
}

/** Only warns if the former service stays in the project, where it keeps its secrets and data. */
export async function checkHandovers(
  { client, terminal }: Session,
  facts: HandoverFacts,
  { isDry, force, watch }: DeployOptions,
): Promise<void> {
  const { app, dropped } = facts
  const refused: { problem: string; lacks: Lack[] }[] = []
  for (const handover of await findHandovers(client, facts)) {
    const { host, former, successor } = handover
    const lacks = [
      ...(await lackedSecrets(client, facts, handover)),
      ...lackedVolumes(facts, handover),
    ]
    if (lacks.length === 0) continue
    const problem = printable(
      `${app.name}/${successor.name} takes ${host} from ${app.name}/${former.name}, ` +
        `but lacks ${lacks.map(({ what }) => what).join(' and ')}`,
    )
    if (dropped.includes(former) && !isDry && !force && !watch) refused.push({ problem, lacks })
    else terminal.note(`warning: ${problem}`)
  }
  if (refused.length === 0) return
  const advice = refused.flatMap(({ lacks }) => lacks.map(one => printable(one.advice)))
  throw new CliError(
    'failed',
    `${refused.map(({ problem }) => problem).join('\n')}; nothing was changed`,
    { hint: [...advice, 'if it needs none of that, pass --force'].join('\n  ') },
  )
}

/** Returns one handover for each pair of functions. */
async function findHandovers(client: FndClient, facts: HandoverFacts): Promise<Handover[]> {
  const { app, stored, dropped, wanted } = facts
  if (wanted.every(fn => hostsOfRequest(fn).length === 0)) return []
  const domains = domainsOf(await listTriggers(client, app.id))
  const hostsOfStored = (name: string): string[] =>
    domains
      .filter(({ fn_id }) => stored.some(fn => fn.id === fn_id && fn.name === name))
      .map(({ host }) => host)
  const givesUp = (former: WireFn, host: string): boolean =>
    dropped.includes(former) ||
    wanted.some(fn => fn.name === former.name && !hostsOfRequest(fn).includes(host))
  return wanted.flatMap(successor => {
    const own = hostsOfStored(successor.name)
    const gained = hostsOfRequest(successor).filter(host => !own.includes(host))
    return stored.flatMap(former => {
      const host = hostsOfStored(former.name).find(
        one => gained.includes(one) && givesUp(former, one),
      )
      return host === undefined ? [] : { host, former, successor }
    })
  })
}

function hostsOfRequest({ fields: { host, triggers } }: FnSource): string[] {
  const all = triggers?.map(({ annotations }) => annotations?.[hostSetting]) ?? [host]
  return all.flat().filter((one): one is string => typeof one === 'string' && one !== '')
}

async function lackedSecrets(
  client: FndClient,
  { app, stored }: HandoverFacts,
  { former, successor }: Handover,
): Promise<Lack[]> {
  // The project itself says which secrets it brings.
  const brought = String(former.annotations?.[deployedSecretsKey] ?? '').split(',')
  const needed = (await listSecrets(client, { fn_id: former.id })).filter(
    ({ name }) => !brought.includes(name),
  )
  if (needed.length === 0) return []
  const existing = stored.find(({ name }) => name === successor.name)
  const own = existing
    ? await listSecrets(client, { fn_id: existing.id })
    : (await listPendingSecrets(client, app.id)).filter(one => one.function === successor.name)
  const present = [...own.map(({ name }) => name), ...Object.keys(successor.fields.secrets ?? {})]
  const ofApp = await listSecrets(client, { app_id: app.id })
  const names = needed
    // An older secret of the app is the one that the former service has overridden.
    .filter(
      one => !ofApp.some(other => other.name === one.name && other.updated_at > one.updated_at),
    )
    .map(({ name }) => name)
    .filter(name => !present.includes(name))
  if (names.length === 0) return []
  const path = shellWord(`${app.name}/${successor.name}`)
  const commands = names.map(name => `fnd secrets set ${path} ${shellWord(name)}`)
  return [
    {
      what: `its ${names.length > 1 ? 'secrets' : 'secret'} ${names.join(', ')}`,
      advice: `secrets cannot be copied, so set them for the new name: ${commands.join(' && ')}`,
    },
  ]
}

function lackedVolumes({ app, stored }: HandoverFacts, { former, successor }: Handover): Lack[] {
  const present = stored.find(({ name }) => name === successor.name)?.annotations
  const wanted = { ...present, ...successor.annotations }
  const mounted = namedMounts.read(String(wanted[namedVolumesSetting] ?? '')) ?? []
  const named = writableMountsOf(former.annotations)
    .filter(({ name }) => !mounted.some(one => one.name === name))
    .filter(({ target }) => !writableMountsOf(present).some(one => one.target === target))
    .map(({ name, target }) => ({
      what: `its volume ${name}`,
      advice: `give ${successor.name} the named volume ${name}:${target}`,
    }))
  const from = `${app.name}/${former.name}`
  const to = `${app.name}/${successor.name}`
  // These files can be copied only after the deploy, and stopping the service is the first step.
  const isStopped = former.annotations?.[stoppedSetting] !== undefined
  const paths = (isStopped ? [] : volumePathsOf(former.annotations))
    .filter(path => ![present, wanted].every(one => volumePathsOf(one).includes(path)))
    .map(path => ({
      what: `its volume ${path}`,
      advice: isDatabase(former)
        ? `to move its database, deploy ${successor.name} beside it without the host name, and copy a dump`
        : `to move its files: fnd stop ${shellWord(from)} && ` +
          `fnd volumes cp ${shellWord(`${from}:${path}`)} <dir>, then deploy, and then: ` +
          `fnd volumes cp <dir> ${shellWord(`${to}:${path}`)}`,
    }))
  return [...named, ...paths]
}

function writableMountsOf(annotations: WireFn['annotations']): VolumeLayout['mounts'] {
  const { mounts = [] }: Partial<VolumeLayout> = Object(annotations?.[layoutSetting])
  return mounts.filter(({ isReadOnly }) => !isReadOnly)
}
