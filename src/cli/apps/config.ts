import { existsSync } from 'node:fs'
import { CliError } from '../../base/cli-error.ts'
import { nearNames } from '../../base/near.ts'
import { shellWord } from '../../base/shell-word.ts'
import { changeAndWait } from '../changes.ts'
import { yesOption } from '../consent/confirm.ts'
import { type EnvFiles, envFile } from '../env-file.ts'
import { spacedNameWarnings } from '../flags/input-warnings.ts'
import { keyValue, noWaitOption, ownerArgumentHelp } from '../flags/options.ts'
import { listSecrets, requireFn, requireOwnerApp } from '../objects.ts'
import { printTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'
import { canariesOf, noteCanaries, versionsOf } from './canaries.ts'
import { printForAllOwners } from './owners.ts'

type Values = Readonly<Record<string, string>>

export function addConfig(program: CliCommand): void {
  const config = program
    .command('config')
    .description('manage the environment variables of an app, service or function')
    .example('fnd config set shop REGION=eu', 'for the whole app')
    .example('fnd config set shop/pay KEY=abc DEBUG=1', 'only for pay; overrides the app')
    .example('fnd config unset shop/pay DEBUG', 'remove a variable')
  addRead(config)
  addWrite(config)
}

function addRead(config: CliCommand): void {
  config
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list the variables')
    .argument('[app|app/fn]', `${ownerArgumentHelp} (default: all)`)
    .example('fnd config list shop/pay', "its own, without the app's")
    .run(async (session, path: string | undefined) => {
      if (path === undefined) return listAll(session)
      const { values } = await targetOf(session, path)
      const rows = Object.entries(values).sort(([a], [b]) => (a < b ? -1 : 1))
      await printTable(session, values, ['KEY', 'VALUE'], rows, 'no variables')
    })
  config
    .command('get')
    .description('print one variable')
    .argument('<app|app/fn>', ownerArgumentHelp)
    .argument('<key>', 'variable name')
    .example('fnd config get shop REGION', 'print only the value')
    .run(async (session, path: string, key: string) => {
      const { values } = await targetOf(session, path)
      const value = values[key]
      if (value === undefined) throw missingKey(path, key, values)
      await session.print({ [key]: value }, () => value)
    })
}

function listAll(session: Session): Promise<void> {
  return printForAllOwners(session, {
    heading: ['KEY', 'VALUE'],
    empty: 'no variables',
    itemsOf: ({ app, fn }) =>
      Object.entries((fn ?? app).config ?? {}).map(([key, value]) => ({ key, value })),
    rowOf: ({ key, value }) => [key, value],
  })
}

function addWrite(config: CliCommand): void {
  config
    .command('set')
    .description('set variables; running instances are replaced')
    .argument('<app|app/fn>', ownerArgumentHelp)
    .argument('[KEY=VALUE...]', 'variables to set; they override those of a file', variable)
    .option('--env-file <file>', 'set all variables of a .env file; repeatable', envFile)
    .addOption(noWaitOption())
    .option(...yesOption)
    .example('fnd config set shop/pay KEY=abc DEBUG=1', 'set two variables')
    .example('fnd config set shop --env-file .env', 'those of a file, in one change')
    .run(async (session, path: string, pairs: Values, options: { envFile?: EnvFiles }) => {
      const given = { ...options.envFile?.values, ...pairs }
      const names = Object.keys(given)
      if (names.length === 0) {
        throw new CliError('usage', 'there are no variables to set', {
          hint: path.includes('=')
            ? 'name the app first, as in: fnd config set <app> KEY=VALUE'
            : 'write KEY=VALUE, or pass an --env-file that has some',
        })
      }
      const { put, appId, fnId } = await targetOf(session, path)
      const empty = names.filter(name => given[name] === '')
      const filled = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== ''))
      await session.print(await put(filled, empty), () => `set ${names.join(', ')}`)
      const overrides = await secretWarnings(session, { app: appId, function: fnId }, names)
      for (const text of [...spacedNameWarnings(names), ...overrides]) session.terminal.note(text)
    })
  config
    .command('unset')
    .alias('rm')
    .description('remove variables')
    .argument('<app|app/fn>', ownerArgumentHelp)
    .argument('<key...>', 'variable names')
    .addOption(noWaitOption())
    .option(...yesOption)
    .example('fnd config unset shop/pay DEBUG', 'remove a variable')
    .run(async (session, path: string, keys: string[]) => {
      const { values, put, fnId } = await targetOf(session, path)
      const key = keys.find(one => values[one] === undefined)
      if (key !== undefined) {
        const canaries = fnId === undefined ? [] : canariesOf(await versionsOf(session, fnId))
        const canary = canaries.find(one => one.config[key] !== undefined)
        if (canary === undefined) throw missingKey(path, key, values)
        const message = `${key} is set in v${canary.version} of ${path}, not in the current version`
        throw new CliError('not-found', message, {
          hint: 'deploy that version again without it, or unset it after the promotion',
        })
      }
      const gone = Object.fromEntries(keys.map(key => [key, '']))
      await session.print(await put(gone), () => `removed ${keys.join(', ')}`)
    })
}

function variable(text: string, before?: Values): Values {
  if (text.includes('=') || !existsSync(text)) return keyValue(text, before)
  throw new CliError('usage', `expected KEY=VALUE, but got the path ${text}`, {
    hint: `to set the variables of a file, write: --env-file ${text}`,
  })
}

interface Target {
  readonly appId: string
  readonly fnId: string | undefined
  readonly values: Values
  /** An empty value in `config` removes its key. */
  put(config: Values, empty?: string[]): Promise<Values>
}

/** Fetches the config of an app or a function. */
async function targetOf(session: Session, path: string): Promise<Target> {
  const { client } = session
  const { app, fn } = path.includes('/')
    ? await requireFn(client, path)
    : { app: await requireOwnerApp(client, path), fn: undefined }
  const object = fn ?? app
  return {
    appId: app.id,
    fnId: fn?.id,
    values: object.config ?? {},
    put: async (config, empty = []) => {
      const body = { config, ...(empty.length === 0 ? {} : { empty_config: empty }) }
      const changed = fn
        ? await changeAndWait(session, 'PUT /v2/fns/:fn_id', { fn_id: fn.id, body })
        : await changeAndWait(session, 'PUT /v2/apps/:app_id', { app_id: app.id, body })
      const all = { ...config, ...Object.fromEntries(empty.map(name => [name, ''])) }
      if (path.includes('/')) await noteCanaries(session, object.id, { config: all })
      return changed.config ?? {}
    },
  }
}

async function secretWarnings(
  { client }: Session,
  ids: { readonly app: string; readonly function: string | undefined },
  names: readonly string[],
): Promise<string[]> {
  const warnings: string[] = []
  for (const [owner, id] of Object.entries(ids)) {
    if (id === undefined) continue
    const found = await listSecrets(client, owner === 'app' ? { app_id: id } : { fn_id: id }).catch(
      error => {
        // The update itself has succeeded.
        if (!(error instanceof CliError)) throw error
      },
    )
    for (const { name } of found ?? []) {
      if (!names.includes(name)) continue
      warnings.push(`warning: a secret of the ${owner} overrides ${name}; see: fnd secrets --help`)
    }
  }
  return warnings
}

function missingKey(path: string, key: string, values: Values): CliError {
  const near = nearNames(key, Object.keys(values))
  return new CliError('not-found', `${path} has no variable ${key}`, {
    hint:
      near.length > 0
        ? `did you mean ${near.join(' or ')}?`
        : `see: fnd config list ${shellWord(path)}`,
  })
}
