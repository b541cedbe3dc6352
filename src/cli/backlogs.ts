/** The queued calls of functions, including those of deleted functions. */
import { CliError } from '../base/cli-error.ts'
import { countOf } from '../base/format.ts'
import { shellWord } from '../base/shell-word.ts'
import type { WireBacklog } from '../wire/calls.ts'
import type { FndClient } from './client.ts'
import { requireFn } from './objects.ts'

export const idPattern = /^[\dA-Z]{26}$/

export async function listBacklogs(client: FndClient): Promise<readonly WireBacklog[]> {
  return (await client.request('GET /fnd/v1/queues')).items
}

/** Returns the ids of the function, and of the deleted ones of its name that still have calls. */
export async function fnIdsNamed(client: FndClient, path: string): Promise<string[]> {
  if (idPattern.test(path)) return [path]
  const deleted = (await listBacklogs(client)).filter(one => one.deleted)
  const idsOf = (name: string) => deleted.filter(one => one.function === name).map(one => one.fn_id)
  try {
    const { app, fn } = await requireFn(client, path)
    return [fn.id, ...idsOf(`${app.name}/${fn.name}`)]
  } catch (error) {
    const ids = idsOf(path)
    if (ids.length > 0 && error instanceof CliError && error.reason === 'not-found') return ids
    throw error
  }
}

/** Says what becomes of the calls of a function that is removed. Empty if it has none. */
export function describeRemoval({ function: name, unfinished, failed }: WireBacklog): string[] {
  if (unfinished + failed === 0) return []
  const counts = [
    ...(unfinished > 0 ? [countOf(unfinished, 'unfinished call')] : []),
    ...(failed > 0 ? [countOf(failed, 'failed call')] : []),
  ]
  return [
    `removing ${name} leaves ${counts.join(' and ')}, kept as failed for its --keep-failed`,
    `  to see which they are: fnd calls --failed ${shellWord(name ?? '')}`,
    `  to run them after a new deploy: fnd calls redrive --failed ${shellWord(name ?? '')} [--to <app/fn>]`,
  ]
}
