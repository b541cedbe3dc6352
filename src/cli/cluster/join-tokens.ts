import { CliError } from '../../base/cli-error.ts'
import { joinTokenTtlMsMax } from '../../config/cluster.ts'
import { joinTokenKeyOf } from '../../model/access.ts'
import { wholeSeconds } from '../flags/options.ts'
import { printTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'

export function addJoinTokens(program: CliCommand): void {
  const group = program
    .command('join-tokens')
    .description('manage the tokens with which new nodes join the cluster')
    .example('fnd join-tokens create', 'to add a node')
    .example('fnd join-tokens', 'list them')
  defineCreate(group.command('create')).description('create a token with which a new node joins')
  addListAndRevoke(group, { isDefault: true })
  const older = defineCreate(program.command('token'))
    .description('the older name of join-tokens; by itself, it creates a join token')
    .superseded()
  addListAndRevoke(older, { isDefault: false })
}

function defineCreate(command: CliCommand): CliCommand {
  return command
    .option(
      '--ttl <duration>',
      'how long the token is valid, up to 30d (default: 24h)',
      wholeSeconds,
    )
    .showHelpAfterError('for an access token, run: fnd tokens create')
    .example('fnd join-tokens create', 'on a terminal, also prints the join command')
    .example('fnd join-tokens create --ttl 1h > token', 'save it for FND_JOIN_TOKEN_FILE')
    .run(createJoinToken)
}

function addListAndRevoke(command: CliCommand, listing: { readonly isDefault: boolean }): void {
  command
    .command('list', listing)
    .alias('ls')
    .description('list the join tokens that have not expired')
    .example('fnd join-tokens list', 'with their ids, and how many nodes used each')
    .run(listJoinTokens)
  command
    .command('revoke')
    .alias('rm')
    .description('revoke a join token; nodes that have joined stay')
    .argument('[id]', 'its id from fnd join-tokens list, or the token itself')
    .option('--all', 'revoke every join token, also those that are not listed')
    .example('fnd join-tokens revoke 3f9a1c0e57b2', 'one token')
    .example('fnd join-tokens revoke --all', 'including those from before an upgrade')
    .run(revokeJoinToken)
}

async function createJoinToken(session: Session, options: { ttl?: number }): Promise<void> {
  if (options.ttl !== undefined && (options.ttl < 60 || options.ttl * 1000 > joinTokenTtlMsMax))
    throw new CliError('failed', '--ttl must be between 1m and 30d')
  const body = options.ttl === undefined ? {} : { ttl_s: options.ttl }
  const created = await session.client.request('POST /fnd/v1/token', { body })
  await session.print(created, () => created.token)
  if (!session.isJson && session.terminal.isOutTty) {
    session.terminal.note(
      `\nRun this on the new node; the token is valid until ${created.expires_at}:\n\n` +
        `  FND_JOIN_TOKEN=${created.token} fnd --join ${created.address}\n\n` +
        'Anyone who has the token can join the cluster and read all its data.',
    )
  }
}

async function listJoinTokens(session: Session): Promise<void> {
  const { items } = await session.client.request('GET /fnd/v1/join-tokens')
  const time = (text: string) => text.replace(/\.\d+/, '')
  const rows = items.map(one => [
    one.id,
    time(one.created_at),
    one.created_by,
    time(one.expires_at),
    String(one.uses),
  ])
  const heading = ['ID', 'CREATED', 'CREATED BY', 'EXPIRES', 'USES']
  await printTable(session, items, heading, rows, 'no join tokens')
}

async function revokeJoinToken(
  session: Session,
  given: string | undefined,
  { all = false }: { all?: boolean },
): Promise<void> {
  if (all === (given !== undefined)) {
    throw new CliError('usage', 'give either the id of a join token or --all', {
      hint: 'see the ids with: fnd join-tokens list',
    })
  }
  // A token must not get into a URL, which may be logged.
  const id = given?.startsWith('fnd-') ? joinTokenKeyOf(given).id : given
  if (id !== undefined && !/^[\da-f]{12}$/.test(id)) {
    throw new CliError('usage', 'this is neither a join token nor the id of one', {
      hint: 'see fnd join-tokens list; to revoke an access token, run: fnd tokens revoke <name>',
    })
  }
  if (id === undefined) await session.client.request('DELETE /fnd/v1/join-tokens')
  else await session.client.request('DELETE /fnd/v1/join-tokens/:id', { id })
  await session.print({ revoked: id ?? 'all' }, () => `revoked ${id ?? 'all join tokens'}`)
}
