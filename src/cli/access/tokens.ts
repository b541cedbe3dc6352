import { InvalidArgumentError, Option } from 'commander'
import { roles } from '../../model/access.ts'
import { namesOfCreated } from '../../model/created-tokens.ts'
import type { WireAccessToken } from '../../wire/operations/access.ts'
import { joinValues, wholeSeconds } from '../flags/options.ts'
import { formatTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'

interface CreateOptions {
  readonly role: string
  readonly app?: string
  readonly host?: string
  readonly ttl?: number
}

export function addTokens(program: CliCommand): void {
  const tokens = program
    .command('tokens')
    .description('manage access tokens for people and CI')
    .example('fnd tokens create ci --role deploy --app shop', 'a token that deploys one app')
    .example('fnd tokens revoke ci', 'end its access')
  const role = new Option('--role <role>', 'what it may do').choices(roles).makeOptionMandatory()
  tokens
    .command('create')
    .description('create a token and print it, once')
    .argument('<name>', 'its name in the audit log')
    .addOption(role)
    .option('--app <app>', 'limit it to this app, which need not exist yet (default: all apps)')
    .option(
      '--host <name>',
      'let it give this new host name or *.domain to its app; repeatable',
      joinValues,
    )
    .option(
      '--ttl <duration>',
      'how long it is valid, such as 90d (default: until revoked)',
      lifetime,
    )
    .example('fnd tokens create ci --role deploy --app shop --ttl 90d', 'for a pipeline')
    .example('fnd tokens create support --role read', 'status and logs, but no config')
    .run(createToken)
  tokens
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list the tokens and their last use')
    .example('fnd tokens list', 'includes expired ones')
    .run(listTokens)
  tokens
    .command('revoke')
    .alias('rm')
    .description('revoke a token, and the tokens that were made with it, on all nodes')
    .argument('<name>', 'name of the token')
    .option('--keep-created', 'keep the access tokens and join tokens that were made with it')
    .example('fnd tokens revoke ci', 'returns when no node accepts it')
    .example('fnd tokens revoke laptop --keep-created', 'after you have replaced your own token')
    .run(revokeToken)
}

async function revokeToken(
  session: Session,
  name: string,
  { keepCreated }: { keepCreated?: true },
): Promise<void> {
  const { client } = session
  // Without --json, a notice of the server lists the other tokens.
  const items = session.isJson ? (await client.request('GET /fnd/v1/tokens')).items : []
  const created = items.find(one => one.name === name)?.created
  const query = { keep_created: keepCreated && 'true' }
  await client.request('DELETE /fnd/v1/tokens/:name', { name, query })
  const others = namesOfCreated(created).length > 0 && {
    [keepCreated ? 'kept' : 'also_revoked']: created,
  }
  await session.print({ revoked: name, ...others }, () => `revoked ${name}`)
}

/** A plain number is as likely to mean days as seconds. */
function lifetime(text: string): number {
  if (/[a-z]$/.test(text)) return wholeSeconds(text)
  throw new InvalidArgumentError('Expected a duration with a unit, such as 90d, 12h or 30m.')
}

/** Only the token goes to standard output, for `token=$(fnd tokens create …)`. */
async function createToken(session: Session, name: string, options: CreateOptions): Promise<void> {
  const hosts = options.host?.toLowerCase().split(',')
  const body = { name, role: options.role, app: options.app, hosts, ttl_s: options.ttl }
  const created = await session.client.request('POST /fnd/v1/tokens', { body })
  await session.print(created, () => created.token ?? '')
  const { terminal } = session
  if (created.warning !== undefined) terminal.note(`warning: ${created.warning}`)
  if (!session.isJson && terminal.isOutTty) {
    terminal.note('Store it now; it is not shown again. Pass it as FND_TOKEN or with --token.')
  }
}

async function listTokens(session: Session): Promise<void> {
  const { items } = await session.client.request('GET /fnd/v1/tokens')
  await session.print(items, () => (items.length === 0 ? 'no tokens' : tokensTable(items)))
}

export function tokensTable(items: readonly WireAccessToken[]): string {
  const time = (text: string | null) => text?.replace(/\.\d+/, '') ?? 'never'
  const isExpired = ({ expires_at: at }: WireAccessToken) => at && Date.parse(at) <= Date.now()
  const rows = items.map(one => [
    one.name,
    one.role,
    (one.app ?? '(all)') + (one.hosts ? ` (${one.hosts.join(', ')})` : ''),
    time(one.last_used_at),
    time(one.expires_at) + (isExpired(one) ? ' (expired)' : ''),
    one.created_by,
  ])
  const heading = ['NAME', 'ROLE', 'APP', 'LAST USED', 'EXPIRES', 'CREATED BY']
  return formatTable(heading, rows)
}
