import { CliError } from '../../base/cli-error.ts'
import { commit, version } from '../../base/version.ts'
import type { FndClient } from '../client.ts'
import type { CliCommand } from '../session.ts'

export function addVersion(program: CliCommand): void {
  program
    .command('version')
    .description('print the client and server versions')
    .option('--client', 'print only the client version')
    .example('fnd version', 'both versions')
    .example('fnd version --json', 'for scripts')
    .run(async (session, options: { client?: boolean }) => {
      const client = { version, commit }
      const text = `fnd ${version} (${commit})`
      if (options.client === true) return session.print({ client }, () => text)
      const server = await serverVersion(session.client)
      const at = session.client.url
      const line = server === undefined ? `no server at ${at}` : `server ${server} at ${at}`
      await session.print({ client, server: server ?? null }, () => `${text}\n${line}`)
    })
}

async function serverVersion(client: FndClient): Promise<string | undefined> {
  try {
    const body = await client.request('GET /version')
    return String(body.version ?? 'unknown')
  } catch (error) {
    // An unreachable server is reported, and is not an error here.
    if (error instanceof CliError && error.reason === 'unreachable') return undefined
    throw error
  }
}
