/** How the subcommands of `fnd calls` name one call, or all that match. */
import { type Command, Option } from 'commander'
import { CliError } from '../../base/cli-error.ts'
import type { FilterQuery } from '../../wire/calls.ts'
import { fnIdsNamed, idPattern } from '../backlogs.ts'
import { joinValues } from '../flags/options.ts'
import type { Session } from '../session.ts'

export const exampleId = '01KD9T4M2E7QW3ZB8R5N00A1X4'

export interface FilterOptions {
  readonly failed?: true
  readonly state?: string
  readonly key?: string
}

/** Returns the id of a call, given that id or its `Location`. */
export function callIdOf(call: string): string {
  const id = call.replace(/^.*\/calls\/(\w+)\..*$/, '$1')
  if (idPattern.test(id)) return id
  const hint = 'list ids with: fnd calls; to select the calls of a function, add --state or --key'
  throw new CliError('usage', `${call} is not the id of a call`, { hint })
}

const allStates = 'waiting, delayed, running, unfinished, done, failed, cancelled'

export function addFilterOptions<C extends Command>(command: C, states = allStates): C {
  if (states.includes('failed')) {
    command.addOption(new Option('--failed', 'select failed calls').conflicts('state'))
  }
  return command
    .option('--state <states>', `select calls by state: ${states}; repeatable`, joinValues)
    .option('--key <key>', 'select the calls with this Fnd-Key')
}

export function hasFilter({ failed, state, key }: FilterOptions): boolean {
  return (failed ?? state ?? key) !== undefined
}

export async function filterQuery(
  { client }: Session,
  path: string | undefined,
  { failed, state, key }: FilterOptions,
): Promise<FilterQuery> {
  if (path !== undefined && idPattern.test(path)) await refuseCallId(client, path)
  const fn_id = path === undefined ? undefined : (await fnIdsNamed(client, path)).join()
  return { fn_id, state: state ?? (failed && 'failed'), key }
}

/** The id of a function, which may have been deleted, looks the same. */
async function refuseCallId(client: Session['client'], id: string): Promise<void> {
  const response = await client.open('GET /fnd/v1/calls/:call_id', { call_id: callIdOf(id) })
  await response.body?.cancel()
  if (!response.ok) return
  throw new CliError('usage', `${id} is one call, but --failed, --state and --key select many`, {
    hint: 'pass the id alone, or a function with those options',
  })
}
