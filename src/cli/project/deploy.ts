/** `fnd deploy` and `fnd diff` of projects. */
import { resolve } from 'node:path'
import type { ProjectChange } from '../../api/projects/schema.ts'
import { hostSetting } from '../../store/state/settings.ts'
import { pathWarning } from '../address-check.ts'
import { CliError } from '../failure.ts'
import { findApp } from '../objects.ts'
import { fnFieldsFrom } from '../options.ts'
import {
  type Deployed,
  deployedFrom,
  hostUrl,
  percentOf,
  type Released,
  startFailure,
} from '../release.ts'
import type { Session } from '../session.ts'
import { printable } from '../table.ts'
import { codeOf, type ProjectOptions } from './code.ts'
import { loadProject, type Project, type ProjectFn } from './load.ts'
import { appRequest, fnRequest } from './request.ts'

interface Result {
  readonly changes: ProjectChange[]
  readonly functions: Deployed[]
}

/** Each app changes in one step, after the code of all apps is ready. */
export async function deployProjects(
  session: Session,
  dirs: readonly string[],
  options: ProjectOptions,
) {
  const warn = (text: string) => session.terminal.note(text)
  const projects = dirs.map(dir => loadProject(dir, options, warn))
  checkUse(projects, options)
  for (const fn of projects.flatMap(one => one.fns)) warnOfPaths(fn, warn)
  const inputs: string[] = []
  const requests: object[] = []
  for (const project of projects) requests.push(await requestOf(session, project, options, inputs))
  const all: Result = { changes: [], functions: [] }
  for (const [at, request] of requests.entries()) {
    const result = await send(session, request)
    if (!session.isJson)
      await session.terminal.line(describe(projects[at] as Project, result, options))
    all.changes.push(...result.changes)
    all.functions.push(...result.functions)
  }
  // A single function is printed as the deploy of a file prints it, too.
  const document = { ...(all.functions.length === 1 && all.functions[0]), ...all }
  if (session.isJson)
    await session.terminal.line(JSON.stringify(document, null, options.watch ? 0 : 2))
  return { inputs, hasChanges: all.changes.some(({ action }) => action !== 'keep') }
}

function checkUse(projects: readonly Project[], { name, path, host, prune }: ProjectOptions): void {
  if (new Set(projects.map(one => one.name)).size < projects.length) {
    throw new CliError('usage', 'several projects would be deployed as one app', {
      hint: 'name the directory of one',
    })
  }
  if ((name ?? path ?? host) !== undefined && projects.flatMap(one => one.fns).length !== 1) {
    throw new CliError('usage', '--name, --path and --host are for a single function', {
      hint: 'write them into its func.yaml, or name its directory',
    })
  }
  const empty = projects.find(one => one.fns.length === 0 && one.fields.functions === undefined)
  if (prune && empty !== undefined) {
    throw new CliError('usage', `${empty.file} has no functions, so --prune would remove all`, {
      hint: 'if that is meant, write functions: {}',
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
  fn: ProjectFn,
  { name = fn.name, path, host, trigger }: ProjectOptions,
): ProjectFn {
  if (trigger === false) return { ...fn, name, fields: { ...fn.fields, triggers: [] } }
  if (path === undefined && host === undefined) return { ...fn, name }
  const { triggers: _, ...fields } = { ...fn.fields, ...(path && { path }), ...(host && { host }) }
  const route = fn.route && { ...fn.route, path: path?.replace(/^\/*/, '/') ?? fn.route.path }
  return { ...fn, name, fields, ...(route && { route }) }
}

/** Uploads the code, and adds the files that were read to `inputs`. */
async function requestOf(
  session: Session,
  project: Project,
  options: ProjectOptions,
  inputs: string[],
): Promise<object> {
  const variables = { ...session.host.env, ...options.envFile?.values }
  const app = appRequest(project, variables)
  const appId = (await findApp(session.client, project.name))?.id ?? ''
  const functions: object[] = []
  if (project.file !== undefined) inputs.push(resolve(project.file))
  for (const fn of project.fns.map(one => withFlags(one, options))) {
    const { annotations, ...fields } = fnRequest(fn, fnFieldsFrom(options), variables)
    const code = await codeOf({ session, options, appId, fn, annotations }).catch(error => {
      if (!(error instanceof CliError)) throw error
      const { reason, message, hint, files } = error
      throw new CliError(reason, `function ${fn.name}: ${message}`, {
        files,
        ...(hint && { hint }),
      })
    })
    functions.push({
      ...fields,
      image: code.image,
      annotations: { ...annotations, ...code.annotations },
    })
    inputs.push(resolve(fn.file), ...code.inputs)
  }
  const { prune, check, isDry } = options
  return { ...app, functions, prune, check, dry_run: isDry, percent: percentOf(options) }
}

async function send({ client }: Session, request: object): Promise<Result> {
  const response = await client.send('/fnd/v1/projects', {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(request),
  })
  if (!response.ok) {
    const failure = await client.failure(response)
    const subject = /^function \S+(?=: )/.exec(failure.message)?.[0]
    if (subject !== undefined && response.status >= 500) throw startFailure(subject, failure)
    if (!failure.message.startsWith('Path not found')) throw failure
    throw new CliError('failed', `the server at ${client.url} is too old for projects`, {
      hint: 'upgrade it, or name the file of a function',
    })
  }
  const { changes, functions } = (await response.json()) as {
    changes: ProjectChange[]
    functions: Released[]
  }
  const deployed = (one: Released): Deployed => {
    const host = one.trigger?.annotations?.[hostSetting]
    const atHost = typeof host === 'string' && { host_url: hostUrl(client.url, host) }
    return { ...deployedFrom(client, one), ...atHost }
  }
  return { changes, functions: functions.map(deployed) }
}

const signs = { create: '+', update: '~', delete: '-', keep: ' ' }

function describe(
  { name }: Project,
  { changes, functions }: Result,
  { isDry }: ProjectOptions,
): string {
  const line = ({ action, kind, name, details }: ProjectChange) =>
    `${signs[action]} ${kind} ${name}${details.length > 0 ? ': ' : ''}${details.join(', ')}`
  const made = changes.filter(({ action }) => action !== 'keep').map(line)
  const kept = changes.filter(({ action }) => action === 'keep').map(line)
  const lines = [...made, ...(kept.length > 0 ? ['only --prune removes or resets:', ...kept] : [])]
  if (made.length === 0) lines.push(`${name}: no changes`)
  else if (!isDry) lines.push(`deployed ${name}`)
  const width = Math.max(...functions.map(one => one.fn.length))
  for (const { fn, version, staged, url, invoke_url, host_url } of functions) {
    const address = staged ? `${staged.url} (${staged.percent}% of calls)` : (url ?? invoke_url)
    lines.push(
      `  ${fn.padEnd(width)}  v${version}  ${address}${host_url && !staged ? `  ${host_url}` : ''}`,
    )
  }
  lines.push(...functions.flatMap(one => one.note?.split('\n') ?? []))
  return lines.map(printable).join('\n')
}
