import { CliError } from '../../base/cli-error.ts'
import { yesOption } from '../consent/confirm.ts'
import type { CliCommand, Session } from '../session.ts'

export function addLeave(program: CliCommand): void {
  program
    .command('leave')
    .description('remove the node at --url from its cluster, and stop it')
    .option('--force', 'do not wait for running migrations and scheduled commands')
    .option('--no-wait', 'return without waiting for the node to leave')
    .option(...yesOption)
    .example('fnd leave', 'hand over leadership, finish calls, exit')
    .example('fnd leave --url https://n3.example.com', 'remove another node')
    .run(async (session, options: { wait?: boolean; force?: boolean }) => {
      const { client, ambientContext: name } = session
      if (name !== undefined) {
        throw new CliError('usage', `the context ${name} is in use; say which node should leave`, {
          hint: `pass --url, --context local for this machine, or --context ${name} for ${client.url}`,
        })
      }
      const query = options.force ? { force: 'true' } : {}
      const response = await client.request('POST /fnd/v1/leave', { query })
      if (options.wait === false) {
        return session.print(response, () => `the node at ${client.url} is leaving the cluster`)
      }
      await waitForExit(session)
      await session.print(
        { left: client.url },
        () =>
          `the node at ${client.url} left the cluster; to join again it needs an empty data ` +
          'directory',
      )
    })
}

/** Polls the node until it is unreachable: it exits once it has left. */
async function waitForExit({ client, terminal }: Session): Promise<void> {
  for (;;) {
    try {
      const { cluster } = await client.request('GET /fnd/v1/status')
      terminal.progress(`${cluster.role}, ${cluster.state}`)
    } catch (error) {
      if (!(error instanceof CliError)) throw error
      if (error.reason === 'unreachable') return
      // A stopping node may respond with an error; keep polling.
      if (error.reason !== 'failed') throw error
    }
    await Bun.sleep(250)
  }
}
