/** `fnd deploy` and `fnd diff` of projects. */

import { resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { commandsSetting } from '../../model/image-service.ts'
import { isWholeApp } from '../../model/manifest.ts'
import { startOrderOf } from '../../model/service-order.ts'
import type { WireBacklog } from '../../wire/calls.ts'
import type { BodyOf } from '../../wire/client.ts'
import type { ProjectChange } from '../../wire/deploys.ts'
import { describeKeys, exportAdvice } from '../apps/losses.ts'
import { processNotes } from '../apps/processes.ts'
import { describeRemoval, listBacklogs } from '../backlogs.ts'
import { confirmOnTerminal } from '../confirm.ts'
import { imageHasReleaseCommand } from '../deploy/build/image-mode.ts'
import { afterReleaseCommands, hasReleaseCommand } from '../deploy/commit/release-command.ts'
import { checkStillDeployed } from '../deploy/commit/superseded.ts'
import { pathWarning } from '../deploy/flags/address-check.ts'
import { hostNotes } from '../deploy/flags/hosts.ts'
import { deployedFrom, percentOf } from '../deploy/function.ts'
import { hintAtRedis } from '../deploy/plan/redis-hint.ts'
import { adoptSchedules, stagedScheduleWarnings } from '../deploy/plan/schedules.ts'
import { warnOfCertificates } from '../deploy/report/certificates.ts'
import { prefixNotes } from '../deploy/report/prefixes.ts'
import { tcpNotes } from '../deploy/report/tcp-notes.ts'
import { rootWarning } from '../deploy/trial/start-failure.ts'
import { type Candidate, sendTrial } from '../deploy/trial/trial.ts'
import type { Deployed } from '../deploy/types.ts'
import type { Sources } from '../deploy/watch.ts'
import { fnFieldsFrom } from '../function-options.ts'
import { privateNotes } from '../limits/text.ts'
import { findApp, listFns } from '../objects.ts'
import { isUnknownRoute, tooOldError } from '../provenance.ts'
import { describeScheduleWrite, type ScheduleWrite } from '../schedule-text.ts'
import type { Session } from '../session.ts'
import { type SettingsWrite, warnOfSettings } from '../setting-warnings.ts'
import { printable } from '../terminal-text.ts'
import { type FnCode, type ProjectOptions, prepareCode } from './code.ts'
import { loadProject, type Project, type ProjectFn } from './load.ts'
import { appRequest, fnRequest } from './request.ts'
import { projectWarnings } from './warnings.ts'

interface Result {
  readonly changes: ProjectChange[]
  readonly functions: Deployed[]
}

interface Prepared {
  readonly body: BodyOf<'POST /fnd/v1/projects'>
  readonly candidates: ReadonlyMap<string, Candidate>
  /** By `app/function`. */
  readonly writes: ReadonlyMap<string, ScheduleWrite>
  readonly settings: readonly SettingsWrite[]
}

/** Prepares the code of all apps, then changes each app. */
export async function deployProjects(
  session: Session,
  dirs: readonly string[],
  options: ProjectOptions,
) {
  const warn = (text: string) => session.terminal.note(text)
  const projects = dirs.map(dir => loadProject(dir, options, warn))
  checkUse(projects, options)
  for (const fn of projects.flatMap(one => one.fns)) warnOfPaths(fn, warn)
  const sources: Sources[] = []
  const requests: Prepared[] = []
  for (const project of projects)
    requests.push(await prepareRequest(session, project, options, sources))
  for (const { body } of requests)
    if (body.redis === false) await confirmLossOfKeys(session, body.name, options)
  const deployed = requests.flatMap(one => [...one.writes.keys()])
  const all: Result = { changes: [], functions: [] }
  const queues: WireBacklog[] = []
  for (const [at, request] of requests.entries()) {
    const backlogs = options.prune || options.isDry ? await listBacklogs(session.client) : []
    const result = await deployInOrder(session, request)
    for (const write of request.settings) await warnOfSettings(session, { ...write, deployed })
    const removed = backlogs.filter(one => isRemoved(one, result))
    queues.push(...removed)
    if (!session.isJson) {
      const text = describe(projects[at] as Project, result, options)
      const notes = [...removed.flatMap(describeRemoval), ...(await describeSchedules(request))]
      await session.terminal.line([text, ...notes].join('\n'))
    }
    all.changes.push(...result.changes)
    all.functions.push(...result.functions)
  }
  // With a single function, the document also has the fields that the deploy of a file prints.
  const document = {
    ...(all.functions.length === 1 && all.functions[0]),
    ...all,
    ...(queues.length > 0 && { queues }),
  }
  if (session.isJson)
    await session.terminal.line(JSON.stringify(document, null, options.watch ? 0 : 2))
  if (!options.isDry) await warnOfCertificates(session, all.functions)
  return { sources, hasChanges: all.changes.some(({ action }) => action !== 'keep') }
}

/** Release commands and trial starts may need the private ports, so their services go first. */
async function deployInOrder(session: Session, request: Prepared): Promise<Result> {
  const { body } = request
  const servers = body.dry_run || body.functions.length === 1 ? [] : startOrderOf(body.functions)
  if (servers.length === 0) return runCommandsAndSend(session, request)
  // This also refuses a mistake anywhere in the project before a database is touched.
  const { changes: planned } = await send(session, { ...request, body: { ...body, dry_run: true } })
  // Redis is enabled before a release command, and would restart the database in the middle of it.
  const enablesRedis = planned.some(({ details }) => details.includes('redis enabled'))
  const changes: ProjectChange[] = []
  for (const fn of servers) {
    const path = `${body.name}/${fn.name}`
    const isChanged = planned.some(({ name, action }) => name === path && action !== 'keep')
    if (!isChanged && !enablesRedis) continue
    const part = { ...body, functions: [fn], is_whole: false, redis: body.redis || undefined }
    const result = await runCommandsAndSend(session, { ...request, body: part })
    changes.push(...result.changes.filter(({ action }) => action !== 'keep'))
    session.terminal.note(`deployed ${path} first; that stays if the rest fails`)
  }
  const rest = await runCommandsAndSend(session, request)
  return { ...rest, changes: [...changes, ...rest.changes] }
}

async function runCommandsAndSend(session: Session, request: Prepared): Promise<Result> {
  const deploy = () => send(session, request)
  const { body, candidates } = request
  const hasCommands =
    !body.dry_run &&
    candidates
      .values()
      .some(one => hasReleaseCommand(one.content) || imageHasReleaseCommand(one.annotations))
  const route = 'POST /fnd/v1/projects'
  const result = await (hasCommands
    ? afterReleaseCommands(session, { app: body.name, route, body }, deploy)
    : deploy())
  await session.checkServices()
  return result
}

async function confirmLossOfKeys(
  { client, terminal }: Session,
  name: string,
  { isDry, watch }: ProjectOptions,
): Promise<void> {
  const app = await findApp(client, name)
  const keys = app && (await describeKeys(client, app.id))
  if (keys === undefined) return
  terminal.note(`warning: "redis: false" deletes ${keys} of ${name}`)
  if (!isDry && !watch) await confirmOnTerminal(terminal, exportAdvice(name), name)
}

/** Also true for a function that only `--prune` would remove, which is kept without details. */
function isRemoved(backlog: WireBacklog, { changes }: Result): boolean {
  const isRemoval = ({ action, details }: ProjectChange) =>
    action === 'delete' || (action === 'keep' && details.length === 0)
  return !backlog.deleted && changes.some(one => one.name === backlog.function && isRemoval(one))
}

function checkUse(projects: readonly Project[], options: ProjectOptions): void {
  const { name, path, host, start, prune } = options
  if (new Set(projects.map(one => one.name)).size < projects.length) {
    throw new CliError('usage', 'several projects would be deployed as one app', {
      hint: 'name the directory of one',
    })
  }
  if (
    (name ?? path ?? host ?? start) !== undefined &&
    projects.flatMap(one => one.fns).length !== 1
  ) {
    throw new CliError(
      'usage',
      '--name, --path, --start and --host only apply to a single function',
      {
        hint: 'write them into its func.yaml, or name its directory',
      },
    )
  }
  const empty = projects.find(one => one.fns.length === 0 && !one.listsFunctions)
  if (prune && empty !== undefined) {
    throw new CliError('usage', `${empty.file} has no functions, so --prune would remove all`, {
      hint: 'if that is intended, write functions: {}',
    })
  }
}

function warnOfPaths({ file, fields }: ProjectFn, warn: (text: string) => void): void {
  for (const path of fields.triggers?.map(one => one.source) ?? [fields.path ?? '']) {
    const warning = pathWarning(path)
    if (warning !== undefined) warn(`${file}: ${warning}`)
  }
}

function withFlags(
  given: ProjectFn,
  { name = given.name, path, host, shareHost, redirectWww, trigger }: ProjectOptions,
): ProjectFn {
  const flags = {
    ...(shareHost && { share_host: true }),
    ...(redirectWww !== undefined && { redirect_www: redirectWww }),
  }
  const fn = { ...given, fields: { ...given.fields, ...flags } }
  if (trigger === false) return { ...fn, name, fields: { ...fn.fields, triggers: [] } }
  if (path === undefined && host === undefined) return { ...fn, name }
  const hosts = host !== undefined && { host: [...(host || [])] }
  const { triggers: _, ...fields } = { ...fn.fields, ...(path && { path }), ...hosts }
  const route = fn.route && { ...fn.route, path: path?.replace(/^\/*/, '/') ?? fn.route.path }
  return { ...fn, name, fields, ...(route && { route }) }
}

/** Uploads the code, and adds what was read to `sources`. */
async function prepareRequest(
  session: Session,
  project: Project,
  options: ProjectOptions,
  sources: Sources[],
): Promise<Prepared> {
  const variables = { ...session.host.env, ...options.envFile?.values }
  // With --no-trigger, it is no mistake that a path or a host is ignored.
  const fns = project.fns.map(one => withFlags(one, { ...options, trigger: true }))
  for (const text of projectWarnings({ ...project, fns }, variables)) session.terminal.note(text)
  const app = appRequest(project, variables)
  const appId = (await findApp(session.client, project.name))?.id ?? ''
  const storedFns = appId === '' ? [] : await listFns(session.client, appId)
  const writes = new Map<string, ScheduleWrite>()
  const settings: SettingsWrite[] = []
  const functions: BodyOf<'POST /fnd/v1/projects'>['functions'][number][] = []
  const candidates = new Map<string, Candidate>()
  if (project.file !== undefined) sources.push({ inputs: [resolve(project.file)], files: [] })
  for (const fn of project.fns.map(one => withFlags(one, options))) {
    const { annotations, ...fields } = fnRequest(fn, fnFieldsFrom(options), variables)
    const config = { ...app.config, ...fields.config }
    if (app.redis === undefined && !options.isDry) {
      const target = { app: project.name, name: fn.name, config }
      await hintAtRedis(session, target, resolve(fn.dir, fn.fields.code ?? '.'))
    }
    const stored = storedFns.find(({ name }) => name === fn.name)?.annotations ?? {}
    const job = { session, options, appId, appName: project.name, fn, annotations, stored, config }
    const code = await prepareCode(job).catch(error => {
      if (!(error instanceof CliError)) throw error
      const { reason, message, hint, files } = error
      throw new CliError(reason, `function ${fn.name}: ${message}`, {
        files,
        hint,
        cause: error,
      })
    })
    const adoption = {
      declared: code.content?.schedules ?? [],
      stored,
      isPruned: options.prune,
      obstacle: fn.fields.schedules && `${fn.file} lists the function's schedules`,
    }
    const adopted = await adoptSchedules(session, adoption, options, `${fn.name}: `)
    // Fn's `runtime` names a language. Only the code of a web service passes the setting on.
    const all = { ...adopted, ...annotations, 'fnd.io/runtime': undefined, ...code.annotations }
    functions.push({
      ...fields,
      image: code.image,
      annotations: all,
      ...((isWholeApp(code.content?.manifest) || code.imageMode === 'service') && { is_app: true }),
      ...(code.imageMode === 'detect' && { detect: true }),
    })
    candidates.set(`function ${fn.name}`, { content: code.content, annotations: all })
    writes.set(`${project.name}/${fn.name}`, { stored, sent: all, isPruned: options.prune })
    const names = { app: project.name, name: fn.name, manifest: code.content?.manifest }
    settings.push({ ...names, stored: options.prune ? {} : stored, sent: all })
    sources.push(sourcesOf(fn, code))
  }
  const { prune, check, isDry } = options
  const body = { ...app, functions, prune, check, dry_run: isDry, percent: percentOf(options) }
  return { body, candidates, writes, settings }
}

function sourcesOf(fn: ProjectFn, { inputs, content }: FnCode): Sources {
  // Build commands may read any file.
  const inputDir = content?.inputDir ?? (fn.fields.build?.length ? resolve(fn.dir) : undefined)
  const tree = inputDir !== undefined && { inputDir, omitted: content?.omitted ?? [] }
  return { inputs: [resolve(fn.file), ...inputs], files: [], ...tree }
}

async function send(session: Session, { body, candidates, writes }: Prepared): Promise<Result> {
  const { client } = session
  const response = await sendTrial(session, {
    send: () => client.open('POST /fnd/v1/projects', { body }),
    blame: message => {
      const subject = /^function \S+(?=: )/.exec(message)?.[0] ?? ''
      const candidate = candidates.get(subject)
      return candidate && { ...candidate, subject }
    },
  })
  if (!response.ok) {
    const failure = await client.failure(response)
    if (!isUnknownRoute(failure)) throw failure
    throw tooOldError(client.url, 'for projects', 'upgrade it, or name the file of a function')
  }
  const { changes, functions, warnings = [] } = await response.json()
  for (const text of warnings) session.terminal.note(`warning: ${text}`)
  for (const { app, fn, start } of functions) {
    const { status = 0 } = start ?? {}
    // The rollouts that the command has followed give the same warning.
    if (status >= 500 && !response.headers.has('fnd-rollout-path'))
      session.terminal.note(rootWarning(`${app.name}/${fn.name}`, status))
    // The warnings about settings must know which images turned out to be web services.
    const sent = candidates.get(`function ${fn.name}`)?.annotations
    if (sent !== undefined) sent[commandsSetting] = fn.annotations?.[commandsSetting]
  }
  const deployed = functions.map(one => deployedFrom(client, one))
  await checkStillDeployed(client, response, deployed)
  for (const { app, fn } of deployed.filter(one => one.staged)) {
    const { stored = {}, sent = {} } = writes.get(`${app}/${fn}`) ?? {}
    for (const text of stagedScheduleWarnings(stored, sent)) session.terminal.note(`${fn}: ${text}`)
  }
  return { changes: [...changes], functions: deployed }
}

async function describeSchedules({ writes }: Prepared): Promise<string[]> {
  const described = Array.from(writes, ([path, write]) =>
    describeScheduleWrite(path, { ...write, omitsUnchanged: true }),
  )
  return (await Promise.all(described)).flat()
}

const signs = { create: '+', update: '~', delete: '-', keep: ' ' }

/** The server words what only `--prune` would do as if it had been done. */
function asPossibility(change: ProjectChange): ProjectChange {
  const details = change.details.map(one =>
    one.replace(/ (added|changed|removed)$/, ' would be $1').replace(' -> ', ' would become '),
  )
  return { ...change, details: details.length > 0 ? details : ['would be removed'] }
}

function describe(
  { name }: Project,
  { changes, functions }: Result,
  { isDry }: ProjectOptions,
): string {
  const line = ({ action, kind, name, details }: ProjectChange) =>
    `${signs[action]} ${kind} ${name}${details.length > 0 ? ': ' : ''}${details.join(', ')}`
  const applied = changes.filter(({ action }) => action !== 'keep').map(line)
  const kept = changes
    .filter(({ action }) => action === 'keep')
    .map(asPossibility)
    .map(line)
  const lines = [...applied, ...(kept.length > 0 ? ['left as it is; with --prune:', ...kept] : [])]
  if (applied.length === 0) lines.push(`${name}: no changes`)
  else if (!isDry) lines.push(`deployed ${name}`)
  const width = Math.max(...functions.map(one => one.fn.length))
  for (const { fn, version, staged, url, invoke_url, host_urls = [], tcp } of functions) {
    const address = staged
      ? `${staged.url} (${staged.percent}% of calls)`
      : [...host_urls, url ?? tcp?.[0]?.address ?? invoke_url].join('  ')
    lines.push(`  ${fn.padEnd(width)}  v${version}  ${address}`)
  }
  lines.push(...functions.flatMap(one => one.note?.split('\n') ?? []))
  lines.push(...functions.flatMap(processNotes), ...functions.flatMap(hostNotes))
  lines.push(...functions.flatMap(prefixNotes))
  lines.push(...new Set(functions.flatMap(tcpNotes)), ...functions.flatMap(privateNotes))
  return lines.map(printable).join('\n')
}
