import { requireApp } from '../../objects.ts'
import { printable } from '../../output/terminal-text.ts'
import type { CliCommand } from '../../session.ts'

export function addAbort(program: CliCommand): void {
  program
    .command('abort')
    .description('stop the running deploy of an app, with its release command or jobs')
    .argument('<app>', 'app name')
    .example('fnd abort shop', 'end a migration that is stuck')
    .run(async (session, given: string) => {
      const { client } = session
      // An app runs one deploy at a time, so `shop/web` means the same as `shop`.
      const [app = given] = given.split('/')
      const { items, lock_holder: holder } = await client.request('DELETE /fnd/v1/releases/:app', {
        app,
      })
      // The app is looked up only now, because a first deploy runs its command before the app
      // exists.
      if (items.length === 0 && holder === undefined) await requireApp(client, app)
      const lines = items.map(
        ({ fn }) =>
          `stopped the release command or job of ${app}/${fn}; what it has done is not undone`,
      )
      if (holder !== undefined)
        lines.push(printable(`the deploy by ${holder} has lost its lock; what it has stored stays`))
      const none = `found no release command or job of ${app}; to undo a deploy, use fnd rollback`
      await session.print(items, () => lines.join('\n') || none)
    })
}
