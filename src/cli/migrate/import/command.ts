import { Argument, InvalidArgumentError } from 'commander'
import { CliError } from '../../../base/cli-error.ts'
import { configOf } from '../../../config/client/contexts.ts'
import { readJwtKey } from '../../../config/legacy.ts'
import type { Dialect } from '../../../model/settings/settings.ts'
import { yesOption } from '../../consent/confirm.ts'
import { collectValues } from '../../flags/options.ts'
import { formatTable } from '../../output/table.ts'
import type { CliCommand, Host, Session } from '../../session.ts'
import type { Result } from './copy.ts'
import { readApps } from './source.ts'

interface Flags {
  readonly from: string
  readonly fromToken?: string
  readonly app?: readonly string[]
  readonly dryRun?: boolean
}

export function addImport(program: CliCommand): void {
  program
    .command('import')
    .description('copy apps, functions and routes from a running Fn or IronFunctions server')
    .addArgument(new Argument('<system>', 'type of the source server').choices(['fn', 'iron']))
    .requiredOption('--from <url>', 'URL of the source server, which is only read', baseUrl)
    .option(
      '--from-token <token>',
      'bearer token for the source (default for iron: signed with JWT_AUTH_KEY)',
    )
    .option('--app <name>', 'import only this app; repeatable', collectValues)
    .option('--dry-run', 'print the differences without changing anything')
    .option(...yesOption)
    .example('fnd import fn --from http://old:8080', 'copy everything; run it again to catch up')
    .example('fnd import iron --from old:8080 --dry-run', 'see what would change')
    .run(runImport)
}

async function runImport(session: Session, dialect: Dialect, flags: Flags): Promise<void> {
  const { AppCopy } = await import('./copy.ts')
  const token = flags.fromToken ?? (dialect === 'iron' ? await jwtOf(session.host) : undefined)
  // What a context allows is meant for its own server.
  const { allowsHttp } = configOf({}, session.host.env)
  const apps = await readApps(
    { url: flags.from, token, allowsHttp },
    name => flags.app?.includes(name) ?? true,
  )
  const missing = flags.app?.find(name => !apps.some(app => app.name === name))
  if (missing !== undefined) throw new CliError('not-found', `${flags.from} has no app ${missing}`)
  const options = { session, dialect, isDryRun: flags.dryRun === true }
  const results: Result[] = []
  for (const app of apps) {
    session.terminal.progress(`importing ${app.name}`)
    results.push(...(await new AppCopy(app, options).run()))
  }
  await session.print(results, () => textOf(results, options.isDryRun))
  if (results.some(({ outcome }) => outcome === 'refused')) {
    throw new CliError('failed', 'some objects were refused', {
      hint: 'change them at the source and import again',
    })
  }
}

async function jwtOf(host: Host): Promise<string | undefined> {
  const { key, errors } = readJwtKey(host.env)
  if (errors.length > 0) throw new CliError('usage', errors.join('\n'))
  if (key === '') return undefined
  const { default: jwt } = await import('jsonwebtoken')
  // Omit `iat`, which a server whose clock is behind would reject.
  return jwt.sign({}, key, { expiresIn: '1h', noTimestamp: true })
}

function textOf(results: readonly Result[], isDryRun: boolean): string {
  const rows = results
    .filter(({ outcome, why }) => outcome !== 'unchanged' || why !== '')
    .map(({ outcome, kind, name, why }) => [outcome, kind, name, why])
  const table =
    rows.length === 0 ? '' : `${formatTable(['RESULT', 'KIND', 'NAME', 'WHY'], rows)}\n\n`
  const groups = Map.groupBy(results, result => result.outcome)
  const counts = Array.from(groups, ([outcome, all]) => `${all.length} ${outcome}`).join(', ')
  return `${table}${counts || 'The source has no apps'}${isDryRun ? ' (dry run)' : ''}.`
}

function baseUrl(text: string): string {
  const url = URL.parse(text.includes('://') ? text : `http://${text}`)
  if (url === null || !/^https?:$/.test(url.protocol)) {
    throw new InvalidArgumentError('Expected a URL such as http://10.0.0.1:8080.')
  }
  return url.origin + url.pathname.replace(/(\/v[12])?\/*$/, '')
}
