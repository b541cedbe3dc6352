import type { Command } from 'commander'
import { addExamples } from '../options.ts'
import { type Host, withSession } from '../session.ts'

export function addExport(program: Command, host: Host): void {
  const command = program
    .command('export')
    .description('export apps and their code as projects that fnd deploy accepts')
    .argument('[dir]', 'a new or empty directory', 'fnd-export')
    .option('--app <app>', 'export only this app')
    .action(
      withSession(host, async (session, dir: string, options: { readonly app?: string }) => {
        const { exportApps } = await import('../project/export.ts')
        await exportApps(session, dir, options.app)
      }),
    )
  addExamples(command, [
    ['fnd export apps', 'write one directory per app'],
    ['fnd export apps --app shop', 'write only apps/shop'],
  ])
}
