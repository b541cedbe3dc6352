import { formatFields } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'

export function addWhoami(program: CliCommand): void {
  program
    .command('whoami')
    .description('show the server that commands go to, and what your token may do there')
    .example('fnd whoami', 'exits with 4 if the token is rejected')
    .example('fnd whoami --context prod', 'for another server')
    .run(whoami)
}

async function whoami(session: Session): Promise<void> {
  const { client } = session
  const identity = await client.request('GET /fnd/v1/whoami')
  const context = session.config.context?.name ?? null
  await session.print({ ...identity, url: client.url, context }, () =>
    formatFields([
      ['server', context === null ? client.url : `${client.url} (context ${context})`],
      ['token', identity.name],
      ['role', identity.role],
      ['app', identity.app ?? '(all)'],
      ['expires', identity.expires_at?.replace(/\.\d+/, '') ?? 'never'],
    ]),
  )
}
