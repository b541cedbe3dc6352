/** `fnd fns scale`, and the process types in the output of other commands. */

import { CliError } from '../../base/cli-error.ts'
import { shellWord } from '../../base/shell-word.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { annotationKeyOf } from '../../model/settings/setting.ts'
import type { WireProcessType } from '../../wire/functions.ts'
import { changeAndWait } from '../changes.ts'
import { yesOption } from '../consent/confirm.ts'
import type { Deployed } from '../deploy/types.ts'
import { fetchRunningFn, requireFn } from '../objects.ts'
import type { CliCommand } from '../session.ts'

const setting = functionSettings.processes.counts

export function addScale(fns: CliCommand): void {
  fns
    .command('scale')
    .description("set how many processes of a Procfile's types run in the cluster")
    .argument('<app/fn>', 'web service, as app/name or just its name')
    .argument('<type=count...>', 'counts to change; those of other types stay')
    .option(...yesOption)
    .example('fnd fns scale shop/web worker=3 clock=0', 'three workers, no clock')
    .run(async (session, path: string, pairs: readonly string[]) => {
      const given = setting.type.read(pairs.join())
      if (given === undefined) throw new CliError('usage', `expected ${setting.type.syntax}`)
      const { fn } = await requireFn(session.client, path)
      const { process_types: types = [] } = await fetchRunningFn(session.client, fn)
      const counts = new Map(types.map(({ type, count }) => [type, given.get(type) ?? count]))
      for (const [type, count] of given) {
        if (counts.has(type) || count === 0) continue
        throw new CliError('usage', `${path} has no process type ${type}`, {
          hint:
            counts.size > 0 ? `it has: ${[...counts.keys()].join(', ')}` : 'add it to the Procfile',
        })
      }
      const text = Array.from(counts, pair => pair.join('=')).join()
      const annotations = { [annotationKeyOf(setting)]: text }
      await changeAndWait(session, 'PUT /v2/fns/:fn_id', { fn_id: fn.id, body: { annotations } })
      await session.print(
        Object.fromEntries(counts),
        () => `${path} is set to run ${text || 'no processes'}`,
      )
    })
}

export function processNotes({ app, fn, processes = {} }: Deployed): string[] {
  const counts = Object.entries(processes).map(pair => pair.join('='))
  return counts.length === 0
    ? []
    : [`processes: ${counts.join()}; see: fnd fns show ${shellWord(`${app}/${fn}`)}`]
}

export function processFields(types: readonly WireProcessType[] = []): [string, string][] {
  return types.flatMap(({ type, command, count, processes }) => {
    const running = processes.filter(({ state }) => state === 'running').length
    const rows = processes.map(({ name, state, node, restarts, last_exit }): [string, string] => {
      const exits = restarts === 0 ? '' : `; restarts: ${restarts}, last after ${last_exit}`
      return ['process', `${name} ${state} on node ${node}${exits}`]
    })
    return [['process type', `${type}, ${running} of ${count} running: ${command}`], ...rows]
  })
}
