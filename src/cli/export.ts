import type { Command } from 'commander'
import { examples } from './options.ts'
import { type Host, runs } from './session.ts'

export function addExport(program: Command, host: Host): void {
  const command = program
    .command('export')
    .description('write apps with their functions and code as projects for fnd deploy')
    .argument('[dir]', 'a new or empty directory', 'fnd-export')
    .option('--app <app>', 'only this app')
    .action(
      runs(host, async (session, dir: string, options: { readonly app?: string }) => {
        const { exportApps } = await import('./project/export.ts')
        await exportApps(session, dir, options.app)
      }),
    )
  examples(command, [
    ['fnd export apps', 'a directory for each app'],
    ['fnd export apps --app shop', 'only apps/shop'],
  ])
}
