import { CliError } from '../../base/cli-error.ts'
import { auditTarget } from '../../base/format.ts'
import type { QueryOf } from '../../wire/client.ts'
import type { WireAuditRecord } from '../../wire/operations/access.ts'
import { addTimeOptions, wholeNumber } from '../flags/options.ts'
import { printTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'

const filters = ['actor', 'app', 'action', 'since', 'until'] as const

type AuditOptions = { readonly [Name in (typeof filters)[number]]?: string } & {
  readonly limit: number
}

export function addAudit(program: CliCommand): void {
  const command = program
    .command('audit')
    .description('list who changed what, when and from where, newest first')
    .argument('[app|app/fn]', 'only this app, service or function, which may have been deleted')
    .option('--actor <name>', 'only this token, or fnd:admin for the admin token')
    .option('--app <app>', 'only this app')
    .option('--action <action>', 'only an action such as fn.delete, or a group such as fn')
  addTimeOptions(command)
    .option('-n, --limit <count>', 'maximum number of records to list', wholeNumber(1), 100)
    .example('fnd audit shop --since 7d', 'what happened to an app this week')
    .example('fnd audit shop/pay --action fn.delete', 'who deleted it')
    .example('fnd audit --actor ci --action refused', 'what a token tried in vain')
    .run(list)
}

function queryOf(target: string | undefined, options: AuditOptions): QueryOf<'GET /fnd/v1/audit'> {
  const query = Object.fromEntries(filters.map(name => [name, options[name]]))
  if (target === undefined) return query
  const [, app, object = ''] = /^([^/]+)(?:\/(.*))?$/.exec(target) ?? []
  if (app === undefined) throw new CliError('usage', `"${target}" is not an app or app/name`)
  if (options.app !== undefined && options.app !== app) {
    throw new CliError('usage', `${target} is not in the app ${options.app}; leave out --app`)
  }
  return { ...query, app, object }
}

async function list(session: Session, target: string | undefined, options: AuditOptions) {
  const query = queryOf(target, options)
  const found: WireAuditRecord[] = []
  for await (const record of session.client.items('GET /fnd/v1/audit', query)) {
    found.push(record)
    if (found.length > options.limit) break
  }
  const shown = found.slice(0, options.limit)
  const rows = shown.map(({ time, actor, address, action, app, object, summary }) => [
    time.replace(/\.\d+/, ''),
    actor,
    address,
    action,
    auditTarget({ app, object }) || '-',
    summary,
  ])
  const heading = ['TIME', 'ACTOR', 'FROM', 'ACTION', 'TARGET', 'SUMMARY']
  await printTable(session, shown, heading, rows, 'no records')
  if (found.length > shown.length) session.terminal.note('there are more; raise --limit')
}
