import { CliError } from '../../base/cli-error.ts'
import { localContext } from '../../config/client/contexts.ts'
import type { Check } from '../../health/checks.ts'
import { printable } from '../output/terminal-text.ts'
import { type CliCommand, Session } from '../session.ts'

export function addDoctor(program: CliCommand): void {
  program
    .command('doctor')
    .description('check the server, or this machine if no server is running')
    .example('fnd doctor', 'run the checks, including a test function')
    .example('fnd doctor --json', 'for scripts')
    .run(async session => {
      const report = await reportOf(withoutAmbientContext(session))
      await session.print(report, () => describe(report))
      const failed = report.checks.filter(check => check.status === 'fail')
      if (failed.length > 0) {
        throw new CliError('failed', `${failed.length} of ${report.checks.length} checks failed`)
      }
    })
}

interface Report {
  /** The URL of the checked server; null if this machine was checked instead. */
  readonly server: string | null
  readonly checks: readonly Check[]
}

/**
 * `fnd doctor` checks this machine, unless a flag says otherwise or this build can run no server.
 */
function withoutAmbientContext(session: Session): Session {
  const { host, flags, ambientContext: name } = session
  if (name === undefined || host.machine === undefined) return session
  session.terminal.note(`checking this machine; for the context ${name}, pass --context ${name}`)
  return new Session(host, { ...flags, context: localContext })
}

async function reportOf(session: Session): Promise<Report> {
  const { client, host } = session
  try {
    const body = await client.request('GET /fnd/v1/doctor')
    return { server: client.url, checks: Array.isArray(body.checks) ? body.checks : [] }
  } catch (error) {
    if (!(error instanceof CliError) || error.reason !== 'unreachable') throw error
    const { context } = session.config
    if (host.machine === undefined || (context !== undefined && !context.isImplied)) throw error
    const none: Check = {
      name: 'server',
      status: 'warn',
      note: error.message,
      ...(error.hint === undefined ? {} : { hint: error.hint }),
    }
    return { server: null, checks: [none, ...(await host.machine.check(session))] }
  }
}

function describe(report: Report): string {
  const lines = [report.server === null ? 'This machine:' : `Server ${report.server}:`]
  for (const check of report.checks) {
    const mark = { ok: 'ok  ', warn: 'warn', fail: 'FAIL' }[check.status]
    lines.push(`  ${mark}  ${printable(check.name)}: ${printable(check.note)}`)
    if (check.hint !== undefined) lines.push(`        → ${printable(check.hint)}`)
  }
  return lines.join('\n')
}
