import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import { roleOf } from '../../../model/services/order.ts'
import { stoppedSetting } from '../../../model/services/stopped.ts'
import { changeAndWait } from '../../changes.ts'
import { yesOption } from '../../confirm.ts'
import { fnArgumentHelp, noWaitOption } from '../../flags/options.ts'
import { requireFn } from '../../objects.ts'
import type { CliCommand } from '../../session.ts'

interface RestartOptions {
  readonly stopFirst?: boolean
  readonly wait: boolean
}

function resultOf(path: string, { stopFirst, wait }: RestartOptions): string {
  if (!stopFirst) return `${wait ? 'restarted' : 'restarting'} ${path}`
  return `stopped the old instances of ${path}; for the new ones, see: fnd fns show ${shellWord(path)}`
}

export function addRestart(program: CliCommand): void {
  program
    .command('restart')
    .description('replace instances and workers, without a pause')
    .argument('<app/fn>', fnArgumentHelp)
    .option('--stop-first', 'stop the old instances at once; calls wait for the new ones')
    .addOption(noWaitOption())
    .option(...yesOption)
    .example('fnd restart shop/web', 'the old instances serve until the new ones are ready')
    .example('fnd restart shop/web --stop-first', 'for a service that cannot run twice at a time')
    .run(async (session, given: string, options: RestartOptions) => {
      const { client } = session
      const { app, fn } = await requireFn(client, given)
      const path = `${app.name}/${fn.name}`
      if (fn.annotations?.[stoppedSetting] !== undefined) {
        throw new CliError('failed', `${path} is stopped`, {
          hint: `start it with: fnd start ${shellWord(path)}`,
        })
      }
      if (roleOf(fn) === 'run-once')
        throw new CliError('failed', `${path} has run_once, so nothing of it is running`, {
          hint: 'to run it again, deploy it',
        })
      const body = { stop_first: options.stopFirst === true }
      await changeAndWait(
        session,
        'POST /fnd/v1/fns/:fn_id/restart',
        { fn_id: fn.id, body },
        'running',
      )
      const result = { app: app.name, fn: fn.name, fn_id: fn.id }
      await session.print(result, () => resultOf(path, options))
    })
}
