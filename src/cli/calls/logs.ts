import { InvalidArgumentError } from 'commander'
import { CliError } from '../../base/cli-error.ts'
import { originText } from '../../model/logs/log-origin.ts'
import type { WireLogLine } from '../../wire/logs.ts'
import { hasCode } from '../connection/server-errors.ts'
import { addTimeOptions } from '../flags/options.ts'
import {
  explainGroup,
  findApp,
  findBareFn,
  GroupNameError,
  requireApp,
  requireFn,
} from '../objects.ts'
import { plainText } from '../output/terminal-text.ts'
import type { CliCommand, Session } from '../session.ts'

interface LogsOptions {
  readonly follow?: true
  readonly lines?: string
  readonly since?: string
  readonly until?: string
  readonly grep?: string
  readonly ignoreCase?: true
  readonly stderr?: true
  readonly process?: string
  readonly ofVersion?: string
  readonly showProcess?: true
}

/** Query parameters; none selects all apps. */
interface Selection {
  readonly app_id?: string
  readonly fn_id?: string
  readonly call_id?: string
}

export function addLogs(program: CliCommand): void {
  const command = program
    .command('logs')
    .description('show, search or follow the output of apps on all nodes')
    .argument('[app|app/fn|call-id]', 'an app, app/name or the id of a call (default: all apps)')
    .option('-f, --follow', 'keep printing new output')
    .option(
      '-n, --lines <count>',
      'number of recent lines, or all (default: 100; all for a call or with --since)',
      lineCount,
    )
  addTimeOptions(command)
    .option('--grep <text>', 'only lines that contain this literal text')
    .option('-i, --ignore-case', 'make --grep ignore case')
    .option('--stderr', 'only lines written to stderr')
    .option(
      '--process <name>',
      'only a process or type, such as web, worker.1, release or trial',
      processName,
    )
    .option(
      '--of-version <number>',
      'only lines that this version wrote, such as v3',
      versionNumber,
    )
    .option('--show-process', "name each line's process and version, as on a terminal")
    .example('fnd logs -f default/hello', 'follow its output')
    .example('fnd logs -n 20 shop', 'the last 20 lines of an app')
    .example('fnd logs shop --process worker', 'only its workers')
    .example('fnd logs --since 1d --grep error -i', 'search all apps')
    .example('fnd logs 01KAB3D5Y00000000000000012', 'one call, by its Fn-Call-Id header')
    .run(showLogs)
}

function lineCount(text: string): string {
  if (/^(\d+|all)$/.test(text)) return text
  throw new InvalidArgumentError('Expected a whole number, or all.')
}

function processName(text: string): string {
  if (text !== '') return text
  throw new InvalidArgumentError('Expected a name, such as web or worker.1.')
}

function versionNumber(text: string): string {
  if (/^v?[1-9]\d{0,8}$/.test(text)) return text.replace('v', '')
  throw new InvalidArgumentError('Expected the number of a version, such as v3.')
}

async function showLogs(session: Session, target: string | undefined, options: LogsOptions) {
  if (options.follow && options.until !== undefined) {
    throw new CliError('usage', '--follow cannot be combined with --until')
  }
  const selection = await select(session, target).catch(error => {
    throw error instanceof CliError && error.reason === 'not-found'
      ? withDeletedHint(error, target)
      : error
  })
  const { response, isSearch } = await openLogs(session, selection, options)
  if (!response.ok) throw await session.client.failure(response)
  const namesFns = (selection.fn_id ?? selection.call_id) === undefined
  const shown = await showAll(session, response, namesFns, options).catch(async error => {
    throw error?.code === 'ECONNRESET' ? await whyCut(session) : error
  })
  if (options.follow) return
  if (response.headers.has('fnd-truncated')) {
    session.terminal.note(`these are the last ${shown} lines; for more, use --lines or --since`)
  } else if (shown === 0 && isSearch) {
    session.terminal.note('no stored output matches')
  } else if (shown === 0 && selection.call_id !== undefined) {
    session.terminal.note('no output is stored for this call')
  }
}

/** Output outlives its function and its app, but their names do not. */
function withDeletedHint(cause: CliError, target = ''): CliError {
  if (cause instanceof GroupNameError) return cause
  const { reason, message, hint } = cause
  const app = hasCode(cause, 'fn-not-found') ? ` ${target.split('/')[0]}` : ''
  const kept = `if it was deleted, its output is still in: fnd logs${app}`
  return new CliError(reason, message, {
    cause,
    hint: hint === undefined ? kept : `${kept}; ${hint}`,
  })
}

/** The server cuts the stream of a token that is revoked or has expired. */
async function whyCut({ client }: Session): Promise<CliError> {
  const response = await client.open('GET /fnd/v1/whoami')
  if (response.status === 401) return client.failure(response)
  return new CliError('failed', `${client.url} closed the connection`)
}

const callId = /^[0-9A-Za-z]{26}$/

/** A bare name is a function's before it is an app's; `name/` is always an app. */
async function select({ client, terminal }: Session, target?: string): Promise<Selection> {
  if (target === undefined) return {}
  if (callId.test(target)) return { call_id: target }
  if (/^[^/]+\/$/.test(target))
    return { app_id: (await requireApp(client, target.slice(0, -1))).id }
  if (target.includes('/')) return { fn_id: (await requireFn(client, target)).fn.id }
  if (target === '') throw new CliError('usage', 'the name is empty; omit it to select all apps')
  const app = await findApp(client, target)
  const found = await findBareFn(client, target).catch(error => {
    const isAmbiguous = error instanceof CliError && error.reason === 'usage'
    if (app === undefined || !isAmbiguous) throw error
  })
  if (found === undefined) {
    const { id } = app ?? (await requireApp(client, target).catch(explainGroup(client, target)))
    return { app_id: id }
  }
  if (app !== undefined) {
    terminal.note(`showing ${found.app.name}/${target}; for the app, write ${target}/`)
  }
  return { fn_id: found.fn.id }
}

/** The routes of a function and of a call take no filters, and report an unknown id. */
async function openLogs({ client }: Session, selection: Selection, options: LogsOptions) {
  const { lines, since, until, grep } = options
  const newest = { lines, follow: options.follow && '1' }
  const filters = {
    since,
    until,
    grep,
    stream: options.stderr && 'stderr',
    process: options.process,
    version: options.ofVersion,
  }
  const isPlain = Object.values(filters).every(value => value === undefined)
  if (isPlain && selection.fn_id !== undefined) {
    const input = { fn_id: selection.fn_id, query: newest }
    return { response: await client.open('GET /fnd/v1/fns/:fn_id/logs', input), isSearch: false }
  }
  if (isPlain && selection.call_id !== undefined && (lines ?? options.follow) === undefined) {
    const input = { call_id: selection.call_id }
    return { response: await client.open('GET /fnd/v1/calls/:call_id/log', input), isSearch: false }
  }
  const ignore_case = options.ignoreCase && '1'
  const query = { ...selection, ...filters, ignore_case, ...newest }
  return { response: await client.open('GET /fnd/v1/logs', { query }), isSearch: true }
}

/** Prints the lines and returns their number. */
async function showAll(
  session: Session,
  response: Response & { lines(): AsyncIterable<WireLogLine> },
  namesFns: boolean,
  options: LogsOptions,
): Promise<number> {
  // Scripts count the columns, and take the rest of the line for what the app has printed.
  const namesProcess = options.showProcess ?? session.terminal.isOutTty
  const nodes = (response.headers.get('fnd-nodes') ?? '').split(', ')
  let isAlone = nodes.length === 1 && !response.headers.has('fnd-missing-nodes')
  let count = 0
  const origins = new Set<string>()
  for await (const line of response.lines()) {
    // A node may join the cluster while the log is being followed.
    isAlone &&= nodes.includes(String(line.node))
    const fn = namesFns && line.fn ? plainText(` ${line.app}/${line.fn}`) : ''
    await show(session, line, (isAlone ? '' : ` node ${line.node}`) + fn, namesProcess)
    if (line.process) origins.add(originText(line))
    count += 1
  }
  if (origins.size > 1 && !namesProcess && !session.isJson)
    session.terminal.note('several processes wrote these lines; to name them, use --show-process')
  return count
}

async function show(
  session: Session,
  line: WireLogLine,
  source: string,
  namesProcess: boolean,
): Promise<void> {
  if (session.isJson) return session.terminal.line(JSON.stringify(line))
  const call = line.call_id ? ` ${line.call_id}` : ''
  const { terminal, host } = session
  const text = plainText(line.text.replace(/\n$/, ''), terminal.isOutTty && !host.env.NO_COLOR)
  const origin = namesProcess ? plainText(originText(line)) : ''
  const label = origin && `[${origin}] `
  await terminal.write(`${line.time}${source}${call} ${line.stream} ${label}${text}\n`)
}
