/** Debian's PostgreSQL as the manual deploys it, for system tests and the benchmark. */
import { join } from 'node:path'
import { cli } from '../cluster-e2e/local-cluster.ts'
import type { Workspace } from '../deploy/workspace.ts'
import type { Fnd } from '../e2e/fnd.ts'

const page = await Bun.file(join(import.meta.dir, '../../docs/topics/databases.md')).text()
export const [, startScript = ''] = /(# db\/start\.sh\n.*?)```/s.exec(page) ?? []

export function urlOf(address: string): string {
  return `postgres://postgres:secret@${address}/postgres`
}

/** Returns the address. */
export async function deployPostgres(node: Fnd, user: Workspace): Promise<string> {
  user.write({ 'db/start.sh': startScript })
  await user.ok('apps create shop')
  await user.ok('secrets set shop PGPASSWORD', { stdin: 'secret' })
  const flags = '--app shop --name db --volume data --tcp 5432 --json'.split(' ')
  const result = await cli(node, 'deploy', join(user.dir, 'db'), '--start', 'sh start.sh', ...flags)
  if (result.code !== 0) throw new Error(result.stderr)
  return JSON.parse(result.stdout).tcp[0].address
}
