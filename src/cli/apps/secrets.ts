import { CliError } from '../../base/cli-error.ts'
import { countOf } from '../../base/format.ts'
import { yesOption } from '../consent/confirm.ts'
import { type EnvFiles, envFile, readTextFile } from '../env-file.ts'
import { noWaitOption, ownerArgumentHelp } from '../flags/options.ts'
import { listSecrets } from '../objects.ts'
import { printTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'
import { printForAllOwners } from './owners.ts'
import { listPendingSecrets, requireSecretOwner } from './secret-owners.ts'

interface SetOptions {
  readonly envFile?: EnvFiles
}

export function addSecrets(program: CliCommand): void {
  const secrets = program
    .command('secrets')
    .alias('secret')
    .description('manage secrets: encrypted variables that cannot be read back')
    .example('fnd secrets set shop DB_PASSWORD', 'prompt for the value; for the whole app')
    .example('fnd secrets list shop', 'list the names')
  secrets
    .command('set')
    .description('set secrets; running instances are replaced')
    .argument('<app|app/fn>', ownerArgumentHelp)
    .argument('[NAME[=VALUE]...]', 'secrets to set; a missing value is read from standard input')
    .option('--env-file <file>', 'set all variables of a .env file; repeatable', envFile)
    .addOption(noWaitOption())
    .option(...yesOption)
    .example('fnd secrets set shop/pay SIGNING_KEY < key.pem', 'only for pay')
    .example('fnd secrets set shop --env-file .env.production', 'several in one change')
    .run(setSecrets)
  secrets
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list the names of secrets')
    .argument('[app|app/fn]', `${ownerArgumentHelp} (default: all)`)
    .example('fnd secrets list shop/pay', "its own, without the app's")
    .run(async (session, owner: string | undefined) => {
      if (owner === undefined) return listAll(session)
      const items = await (await requireSecretOwner(session, owner)).list()
      const rows = items.map(one => [one.name, one.updated_at])
      await printTable(session, items, ['NAME', 'UPDATED'], rows, 'no secrets')
    })
  secrets
    .command('unset')
    .alias('rm')
    .description('remove secrets')
    .argument('<app|app/fn>', ownerArgumentHelp)
    .argument('<name...>', 'secret names')
    .addOption(noWaitOption())
    .option(...yesOption)
    .example('fnd secrets unset shop DB_PASSWORD', 'remove a secret')
    .run(async (session, owner: string, names: string[]) => {
      const found = await requireSecretOwner(session, owner)
      const items = await found.update({ unset: names })
      await session.print(items, () => `removed ${names.join(', ')}`)
    })
}

function listAll(session: Session): Promise<void> {
  const { client } = session
  return printForAllOwners(session, {
    heading: ['NAME', 'UPDATED'],
    empty: 'no secrets',
    itemsOf: async ({ app, fn }) => {
      if (fn !== undefined) return listSecrets(client, { fn_id: fn.id })
      const pending = (await listPendingSecrets(client, app.id)).map(
        ({ function: name, ...secret }) => ({ ...secret, owner: `${app.name}/${name}` }),
      )
      return [...(await listSecrets(client, { app_id: app.id })), ...pending]
    },
    rowOf: one => [one.name, one.updated_at],
  })
}

async function setSecrets(
  session: Session,
  owner: string,
  words: string[],
  options: SetOptions,
): Promise<void> {
  if (words.filter(word => !word.includes('=')).length > 1) {
    throw new CliError('usage', 'only one value can be read from standard input', {
      hint: 'write NAME=VALUE, or use --env-file',
    })
  }
  const set = { ...options.envFile?.values }
  const found = await requireSecretOwner(session, owner, { mayBeNew: true })
  for (const word of words) {
    const at = word.indexOf('=')
    if (at < 0) set[word] = await readValue(session, word)
    else set[word.slice(0, at)] = word.slice(at + 1)
  }
  const names = Object.keys(set)
  if (names.length === 0) throw new CliError('usage', 'name a secret, or pass --env-file')
  const items = await found.update({ set })
  // In a file that may have been misread, a name can be a piece of a value.
  const shown = options.envFile?.warnings.length
    ? countOf(names.length, 'secret')
    : names.join(', ')
  await session.print(items, () => `set ${shown}`)
}

/** Reads standard input, or on a terminal one line that is not shown. */
export async function readSecret({ terminal }: Session, prompt: string): Promise<string> {
  if (!terminal.isInTty) return readTextFile('-').replace(/\r?\n?$/, '')
  terminal.note(`${prompt} (not shown):`)
  return hiddenLine()
}

async function readValue(session: Session, name: string): Promise<string> {
  const value = await readSecret(session, `value of ${name}`)
  if (value !== '') return value
  throw new CliError('usage', `standard input had no value for ${name}`, {
    hint: `to set an empty secret, write ${name}=; to read a file of variables, use --env-file`,
  })
}

async function hiddenLine(): Promise<string> {
  const { createInterface } = await import('node:readline')
  // Without an output, a terminal interface echoes nothing.
  const lines = createInterface({ input: process.stdin, terminal: true })
  const { value = '' } = await lines[Symbol.asyncIterator]().next()
  lines.close()
  return value
}
