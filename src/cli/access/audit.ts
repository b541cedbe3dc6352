import type { Command } from 'commander'
import type { WireAuditRecord } from '../../api/access/audit-routes.ts'
import { addExamples, wholeNumber } from '../options.ts'
import { type Host, type Session, withSession } from '../session.ts'
import { formatTable } from '../table.ts'

const filters = ['actor', 'app', 'action', 'since', 'until'] as const

type AuditOptions = { readonly [Name in (typeof filters)[number]]?: string } & {
  readonly limit: number
}

export function addAudit(program: Command, host: Host): void {
  const command = program
    .command('audit')
    .description('list who changed what, when and from where, newest first')
    .option('--actor <name>', 'only this token, or fnd:admin for the admin token')
    .option('--app <app>', 'only this app')
    .option('--action <action>', 'only an action such as fn.delete, or a group such as fn')
    .option('--since <time>', 'from this time: 2h, 2027-01-31 or 2027-01-31T07:00:00Z')
    .option('--until <time>', 'up to this time')
    .option('-n, --limit <count>', 'maximum number of records to list', wholeNumber(1), 100)
    .action(withSession(host, list))
  addExamples(command, [
    ['fnd audit --app shop --since 7d', 'what happened to an app this week'],
    ['fnd audit --action fn.delete', 'who deleted functions'],
    ['fnd audit --actor ci --action refused', 'what a token tried in vain'],
  ])
}

async function list(session: Session, options: AuditOptions): Promise<void> {
  const query = new URLSearchParams()
  for (const name of filters) if (options[name] !== undefined) query.set(name, options[name])
  const found: WireAuditRecord[] = []
  for await (const record of session.client.items(`/fnd/v1/audit?${query}`)) {
    if (found.push(record as WireAuditRecord) > options.limit) break
  }
  const shown = found.slice(0, options.limit)
  const rows = shown.map(({ time, actor, address, action, app, object, summary }) => [
    time.replace(/\.\d+/, ''),
    actor,
    address,
    action,
    [app, object?.replace(/^sha256-(.{12}).*/, '$1')].filter(Boolean).join('/') || '-',
    summary,
  ])
  const heading = ['TIME', 'ACTOR', 'FROM', 'ACTION', 'TARGET', 'SUMMARY']
  await session.print(shown, () => (rows.length === 0 ? 'no records' : formatTable(heading, rows)))
  if (found.length > shown.length) session.terminal.note('there are more; raise --limit')
}
