/** Describes the result of the deploy of a project. */

import { shellWord } from '../../../base/shell-word.ts'
import { type FnKind, nounOf } from '../../../model/fn-noun.ts'
import type { WireBacklog } from '../../../wire/calls.ts'
import type { ProjectChange } from '../../../wire/deploys.ts'
import type { WireFn } from '../../../wire/objects.ts'
import type { WirePendingSecret } from '../../../wire/secrets.ts'
import { processNotes } from '../../apps/processes.ts'
import { describeRemoval } from '../../backlogs.ts'
import type { FndClient } from '../../client.ts'
import { fetchKind, kindOfUpload } from '../../fn-kinds.ts'
import { privateNotes } from '../../limits/text.ts'
import { findExisting } from '../../objects.ts'
import { describeScheduleWrite } from '../../output/schedule-text.ts'
import { printable } from '../../output/terminal-text.ts'
import { describeLeftBehind, type LeftBehind } from '../../project/left-behind.ts'
import type { DeployOptions, DeployResult } from '../types.ts'
import { hostNotes, listAddresses, prefixNotes, publishedNotes, tcpNotes } from './addresses.ts'

/** By `app/name`. */
type Kinds = ReadonlyMap<string, FnKind | undefined>

interface ProjectFacts {
  /** The queues of the functions that are removed. */
  readonly removed: readonly WireBacklog[]
  readonly left: readonly LeftBehind[]
  /** The secrets that were set ahead for functions that did not exist yet. */
  readonly pendingSecrets: readonly WirePendingSecret[]
  readonly kinds: Kinds
  readonly isDev: boolean | undefined
  /** Puts advice into the words of the project file. */
  readonly reword: (text: string) => string
}

/** `before` has the app's functions before the deploy, which include those that it removes. */
export async function fetchChangedKinds(
  client: FndClient,
  app: string,
  { changes, fns }: DeployResult,
  before: readonly WireFn[],
): Promise<Kinds> {
  const kindOf = async (name: string): Promise<FnKind | undefined> => {
    const uploaded = fns.find(one => one.name === name)
    const known = uploaded && kindOfUpload(uploaded)
    if (known !== undefined) return known
    const stored = uploaded
      ? (await findExisting(client, { app, name })).fn
      : before.find(one => one.name === name)
    return stored && fetchKind(client, stored)
  }
  const kinds = new Map<string, FnKind | undefined>()
  for (const { kind, name } of changes)
    if (kind === 'function') kinds.set(name, await kindOf(name.slice(app.length + 1)))
  return kinds
}

export async function describeProject(
  app: string,
  result: DeployResult,
  { removed, left, pendingSecrets, kinds, isDev, reword }: ProjectFacts,
  { prune: isPruned, isDry }: DeployOptions,
): Promise<string> {
  const shared = { changes: result.changes, isPruned, omitsUnchanged: true }
  const schedules = result.fns.map(({ name, stored, annotations: sent }) =>
    describeScheduleWrite(`${app}/${name}`, { ...shared, stored, sent }),
  )
  const [created, other] = result.changes.filter(
    one => one.action === 'create' && one.kind === 'function',
  )
  const successor = created && !other ? shellWord(created.name) : `${app}/<name>`
  const present = pendingSecrets
    .filter(one => !other && `${app}/${one.function}` === created?.name)
    .map(({ name }) => name)
  const lines = [
    describeChanges(app, result, kinds, { isDry, isDev }),
    ...left.flatMap(one => describeLeftBehind(one, successor, present)),
    ...removed.flatMap(describeRemoval),
  ]
  return [...lines.map(reword), ...(await Promise.all(schedules)).flat()].join('\n')
}

const signs = { create: '+', update: '~', delete: '-', keep: ' ' }

/**
 * Rewords the changes that only `--prune` would make, which the server describes as if they had
 * been made. Lost domains get a line of their own, so that they do not replace the removal that
 * causes them.
 */
function asPossibilities(change: ProjectChange): ProjectChange[] {
  const lostDomains = change.details.filter(one => one.startsWith('no longer serves '))
  const details = change.details
    .filter(one => !lostDomains.includes(one))
    .map(one =>
      one.replace(/ (added|changed|removed)$/, ' would be $1').replace(' -> ', ' would become '),
    )
  return [
    details.length > 0 ? details : ['would be removed'],
    ...lostDomains.map(one => [one.replace('no longer serves', 'would no longer serve')]),
  ].map(details => ({ ...change, details }))
}

function describeChanges(
  name: string,
  { changes, functions }: DeployResult,
  kinds: Kinds,
  { isDry, isDev }: Record<'isDry' | 'isDev', boolean | undefined>,
): string {
  const line = ({ action, kind, name, details }: ProjectChange): string => {
    const noun = kind === 'function' ? nounOf(kinds.get(name)) : kind
    return `${signs[action]} ${noun} ${name}${details.length > 0 ? ': ' : ''}${details.join(', ')}`
  }
  const applied = changes.filter(({ action }) => action !== 'keep').map(line)
  const kept = changes
    .filter(({ action }) => action === 'keep')
    .flatMap(asPossibilities)
    .map(line)
  const lines = [...applied, ...(kept.length > 0 ? ['left as it is; with --prune:', ...kept] : [])]
  if (applied.length === 0) lines.push(`${name}: no changes`)
  else if (!isDry) lines.push(`deployed ${name}`)
  const width = Math.max(...functions.map(one => one.fn.length))
  for (const one of functions) {
    const { fn, version, staged, url, host_urls = [], tcp, published } = one
    const own = url ?? tcp?.[0]?.address ?? published?.[0] ?? 'no URL'
    const address = staged
      ? `${staged.url} (${staged.percent}% of calls)`
      : listAddresses([...host_urls, own], isDev).join('  ')
    lines.push(`  ${fn.padEnd(width)}  v${version}  ${address}`)
  }
  lines.push(...functions.flatMap(one => one.note?.split('\n') ?? []))
  lines.push(...functions.flatMap(processNotes), ...functions.flatMap(hostNotes))
  lines.push(...functions.flatMap(prefixNotes))
  lines.push(...new Set(functions.flatMap(tcpNotes)), ...functions.flatMap(privateNotes))
  lines.push(...functions.flatMap(publishedNotes))
  return lines.map(printable).join('\n')
}
