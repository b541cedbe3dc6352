import { CliError } from '../../base/cli-error.ts'
import { readTextFile } from '../env-file.ts'
import { requireApp } from '../objects.ts'
import { printTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'
import { printForAllOwners } from './owners.ts'

interface SetOptions {
  readonly username?: string
  readonly passwordStdin?: boolean
  readonly identityTokenStdin?: boolean
}

export function addRegistries(program: CliCommand): void {
  const registries = program
    .command('registries')
    .alias('registry')
    .description("manage an app's credentials for Docker registries")
    .example('fnd registries set shop registry.example --username ada --password-stdin', 'log in')
    .example('fnd registries ls shop', 'list registries and user names')
  addSet(registries)
  addList(registries)
  addRemove(registries)
}

function addSet(registries: CliCommand): void {
  registries
    .command('set')
    .description('set or replace credentials; they cannot be read back')
    .argument('<app>', 'app name')
    .argument('<registry>', 'host or host:port, as in image names; docker.io for Docker Hub')
    .option('--username <name>', 'user name, for --password-stdin')
    .option('--password-stdin', 'read the password or access token from standard input')
    .option('--identity-token-stdin', 'read a `docker login` identity token from standard input')
    .example(
      'fnd registries set shop docker.io --username ada --password-stdin < token',
      'from a file',
    )
    .run(async (session, name: string, registry: string, options: SetOptions) => {
      const isToken = options.identityTokenStdin === true
      if (isToken === (options.passwordStdin === true)) {
        throw new CliError('usage', 'pass either --password-stdin or --identity-token-stdin', {
          hint: 'a secret on the command line would be visible to every user of this machine',
        })
      }
      const secret = readTextFile('-').replace(/\r?\n?$/, '')
      const app = await requireApp(session.client, name)
      const body = isToken
        ? { identity_token: secret }
        : { username: options.username ?? '', password: secret }
      const set = await session.client.request('PUT /fnd/v1/apps/:app_id/registries/:host', {
        app_id: app.id,
        host: registry,
        body,
      })
      await session.print(set, () => `set credentials of app ${name} for ${set.host}`)
    })
}

function addList(registries: CliCommand): void {
  registries
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list the registries that an app has credentials for')
    .argument('[app]', 'app name (default: all)')
    .example('fnd registries ls shop', 'as a table')
    .run(list)
}

async function list(session: Session, name: string | undefined): Promise<void> {
  const { client } = session
  const heading = ['REGISTRY', 'USERNAME', 'UPDATED']
  const rowOf = (one: Record<'host' | 'username' | 'updated_at', string>) => [
    one.host,
    one.username,
    one.updated_at,
  ]
  const ofApp = async (id: string) =>
    (await client.request('GET /fnd/v1/apps/:app_id/registries', { app_id: id })).items
  if (name === undefined) {
    return printForAllOwners(session, {
      heading,
      empty: 'no registry credentials',
      itemsOf: ({ app, fn }) => (fn ? [] : ofApp(app.id)),
      rowOf,
    })
  }
  const items = await ofApp((await requireApp(client, name)).id)
  const empty = `app ${name} has no registry credentials`
  await printTable(session, items, heading, items.map(rowOf), empty)
}

function addRemove(registries: CliCommand): void {
  registries
    .command('rm')
    .alias('delete')
    .description('remove the credentials for a registry')
    .argument('<app>', 'app name')
    .argument('<registry>', 'host or host:port')
    .example('fnd registries rm shop registry.example', 'log out')
    .run(async (session, name: string, registry: string) => {
      const app = await requireApp(session.client, name)
      await session.client.request('DELETE /fnd/v1/apps/:app_id/registries/:host', {
        app_id: app.id,
        host: registry,
      })
      const text = `removed credentials of app ${name} for ${registry}`
      await session.print({ deleted: registry }, () => text)
    })
}
