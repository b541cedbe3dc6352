import { addComposeOptions } from '../compose/options.ts'
import { addCodeOptions } from '../deploy/flags/code-options.ts'
import { addFnOptions } from '../flags/function-options.ts'
import type { CliCommand } from '../session.ts'
import type { DevOptions } from './dev.ts'
import { portNumber } from './private-node.ts'

export function addDev(program: CliCommand): void {
  const command = program
    .command('dev')
    .summary('run a project locally, and redeploy it on save')
    .commonOptions('--port', '--data', '--stage', '--start', '--build', '--env-file')
    .description('run a project locally with queue, schedules and Redis, and redeploy it on save')
    .argument('[file-or-dir]', 'a project, a Compose file, a function or a web service', '.')
    .option('--port <port>', 'port to listen on (default: 8700, or else a free one)', portNumber)
    .option('--data <dir>', 'keep the queue and Redis in this directory (default: temporary)')
    .option('--stage <name>', 'use this stage of the project')
  addFnOptions(addCodeOptions(addComposeOptions(command)))
    .example('fnd dev', 'the project in this directory, with its .env')
    .example('fnd dev hello.ts --port 3000', 'one function')
    .example('fnd dev --data .fnd', 'keep its data for the next run')
    .run(async (session, path: string, more: readonly string[], options: DevOptions) =>
      (await import('./dev.ts')).dev(session, path, more, options),
    )
}
