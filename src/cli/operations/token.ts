import type { Command } from 'commander'
import { addExamples, wholeSeconds } from '../options.ts'
import { type Host, withSession } from '../session.ts'

interface WireToken {
  readonly token: string
  readonly expires_at: string
  readonly address: string
}

export function addToken(program: Command, host: Host): void {
  const command = program
    .command('token')
    .description('create a token with which a new node joins the cluster')
    .option(
      '--ttl <duration>',
      'how long the token is valid, up to 30d (default: 24h)',
      wholeSeconds,
    )
    .action(
      withSession(host, async (session, options: { ttl?: number }) => {
        const body = options.ttl === undefined ? {} : { ttl_s: options.ttl }
        const created = (await session.client.json('POST', '/fnd/v1/token', body)) as WireToken
        await session.print(created, () => created.token)
        if (!session.isJson && session.terminal.isOutTty) {
          session.terminal.note(
            `\nRun this on the new node; the token is valid until ${created.expires_at}:\n\n` +
              `  FND_JOIN_TOKEN=${created.token} fnd --join ${created.address}\n\n` +
              'Anyone who has the token can join the cluster and read all its data.',
          )
        }
      }),
    )
  addExamples(command, [
    ['fnd token', 'on a terminal, also prints the join command'],
    ['fnd token --ttl 1h > token', 'save it for FND_JOIN_TOKEN_FILE'],
  ])
}
