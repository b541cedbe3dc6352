import { Argument } from 'commander'
import { CliError } from '../../base/cli-error.ts'
import { selectServer } from '../../config/client/contexts.ts'
import { FndClient } from '../client.ts'
import { listNodes } from '../cluster/nodes.ts'
import { findApp, listApps, listFns, listTriggers } from '../objects.ts'
import type { CliCommand, Host } from '../session.ts'
import { completionsOf, type NameSource } from './complete.ts'
import { completionScripts } from './completion-scripts.ts'

/** The user is waiting after TAB, so returning no names is better than a long delay. */
const namesTimeoutMs = 1500

export function addCompletion(program: CliCommand): void {
  program
    .command('completion')
    .description('print a shell completion script')
    .addArgument(new Argument('<shell>', 'your shell').choices(['bash', 'zsh', 'fish']))
    .example("echo 'source <(fnd completion bash)' >> ~/.bashrc", 'bash')
    .example("echo 'source <(fnd completion zsh)' >> ~/.zshrc", 'zsh')
    .example('fnd completion fish > ~/.config/fish/completions/fnd.fish', 'fish')
    .run(async (session, shell: keyof typeof completionScripts) => {
      const script = completionScripts[shell]
      await session.print({ shell, script }, () => script.trimEnd())
    })
  // The command that the scripts call. Everything after `complete` is data.
  program
    .command('complete', { hidden: true })
    .argument('[words...]')
    .helpOption(false)
    .allowUnknownOption()
    .run(async (session, words: string[]) => {
      const found = await completionsOf(program, words, namesFrom(session.host, words))
      const lines = found.items.map(item => `${item.value}\t${item.note.replace(/\s+/g, ' ')}`)
      await session.terminal.line([...lines, `:${found.ending}`].join('\n'))
    })
}

/** Fetches names from the server that the typed words select. Errors yield no names. */
function namesFrom(host: Host, words: readonly string[]): NameSource {
  const flags = { ...flag(words, 'url'), ...flag(words, 'token'), ...flag(words, 'context') }
  const none = async () => []
  let client: FndClient
  try {
    client = new FndClient(selectServer(flags, host.env), host.machine)
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    return { apps: none, fns: none, triggers: none, nodes: none }
  }
  const orNone = async (find: () => Promise<string[]>): Promise<string[]> => {
    const late = new Promise<string[]>(resolve => setTimeout(resolve, namesTimeoutMs, []))
    return Promise.race([find().catch(() => []), late])
  }
  const names = (list: readonly { readonly name: string }[]) => list.map(one => one.name)
  return {
    nodes: () => orNone(async () => names((await listNodes(client)).items)),
    apps: () => orNone(async () => names(await listApps(client))),
    fns: appName =>
      orNone(async () => {
        const app = await findApp(client, appName)
        return app === undefined ? [] : names(await listFns(client, app.id))
      }),
    triggers: (appName, fnName) =>
      orNone(async () => {
        const app = await findApp(client, appName)
        if (app === undefined) return []
        const fn = (await listFns(client, app.id)).find(one => one.name === fnName)
        return fn === undefined ? [] : names(await listTriggers(client, app.id, fn.id))
      }),
  }
}

function flag(words: readonly string[], name: string): Record<string, string> {
  const at = words.indexOf(`--${name}`)
  const next = at < 0 ? undefined : words[at + 1]
  const joined = words.find(word => word.startsWith(`--${name}=`))
  const value = next ?? joined?.slice(name.length + 3)
  return value === undefined || value === '' ? {} : { [name]: value }
}
