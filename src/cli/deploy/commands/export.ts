import type { CliCommand } from '../../session.ts'

export function addExport(program: CliCommand): void {
  program
    .command('export')
    .description('export apps and their code as projects that fnd deploy accepts')
    .argument('[dir]', 'a new or empty directory', 'fnd-export')
    .option('--app <app>', 'export only this app')
    .example('fnd export apps', 'write one directory per app')
    .example('fnd export apps --app shop', 'write only apps/shop')
    .run(async (session, dir: string, options: { readonly app?: string }) => {
      const { exportApps } = await import('../../project/export.ts')
      await exportApps(session, dir, options.app)
    })
}
