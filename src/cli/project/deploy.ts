/** Turns project files into the targets of a deploy, for `fnd deploy` and `fnd diff`. */

import { resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { keptKeysSince } from '../../model/kept-keys.ts'
import type { WireBacklog } from '../../wire/calls.ts'
import type { ProjectChange } from '../../wire/deploys.ts'
import { confirmLossOfSecrets, describeKeys, exportAdvice } from '../apps/losses.ts'
import { listPendingSecrets } from '../apps/secret-owners.ts'
import { listBacklogs } from '../backlogs.ts'
import { requireConsent } from '../consent/confirm.ts'
import { pathWarning } from '../deploy/flags/address-check.ts'
import { deploy } from '../deploy/pipeline.ts'
import { recallStart } from '../deploy/plan/given-start.ts'
import { checkHandovers } from '../deploy/plan/handover.ts'
import { checkFieldsTogether } from '../deploy/plan/project-checks.ts'
import { hintAtRedis } from '../deploy/plan/redis-hint.ts'
import { planRepeatably } from '../deploy/plan/replan.ts'
import { describeProject, fetchChangedKinds } from '../deploy/report/project.ts'
import type { BuiltFn, DeployResult, Target } from '../deploy/types.ts'
import { fnFieldsFrom } from '../flags/function-options.ts'
import { findApp, listFns } from '../objects.ts'
import type { Session } from '../session.ts'
import { buildFn, type CodeJob, type ProjectOptions } from './code.ts'
import { inFieldWords } from './field-words.ts'
import { type LeftBehind, listLeftBehind, renameWarnings, withRenameHint } from './left-behind.ts'
import { findAppName, loadProject, type Project, type ProjectFn } from './load.ts'
import { appRequest, declarationsOf, fnRequest } from './request.ts'
import { checkStage, recordStage } from './stage-check.ts'
import { ownAppOf, stageKey, stageValueOf } from './stage-rule.ts'
import { projectWarnings } from './warnings.ts'

export async function deployProjects(
  session: Session,
  dirs: readonly string[],
  options: ProjectOptions,
) {
  const warn = (text: string) => session.terminal.note(text)
  const { deployAttempts: attempts } = options
  let projects: Project[]
  try {
    projects = dirs.map(dir => loadProject(dir, options, warn))
  } catch (error) {
    for (const dir of dirs) await attempts?.begin(findAppName(dir, options) ?? '')
    throw error
  }
  for (const { name, fns, isWhole } of projects)
    await attempts?.begin(name, isWhole ? undefined : fns.map(fn => options.name ?? fn.name))
  checkUse(projects, options)
  const reword = (text: string) => inFieldWords(text, session.host.argv)
  return withRewording(session, reword, () => deployLoaded(session, projects, options))
}

/** Passes the notes and the error of `run` through `reword`. */
export async function withRewording<T>(
  session: Session,
  reword: (text: string) => string,
  run: () => Promise<T>,
): Promise<T> {
  using _ = session.terminal.rewordNotes(reword)
  try {
    return await run()
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    // Later lines of a message may be a program's output.
    const message = error.message.replace(/.*/, reword)
    throw error.with({ message, hint: error.hint && reword(error.hint) })
  }
}

/** What `--json` reports of the functions that are removed. */
export interface Removals {
  readonly queues: WireBacklog[]
  readonly left_behind: LeftBehind[]
}

async function deployLoaded(
  session: Session,
  projects: readonly Project[],
  options: ProjectOptions,
) {
  const removals: Removals = { queues: [], left_behind: [] }
  const targets: Target[] = []
  for (const project of projects)
    targets.push(
      await planRepeatably(session, project.name, () =>
        targetOf(session, project, options, removals),
      ),
    )
  const { fns, ...all } = await deploy(session, targets, options)
  // With a single function, the document also has the fields that the deploy of a file prints.
  const document = {
    ...(all.functions.length === 1 && all.functions[0]),
    ...all,
    ...Object.fromEntries(Object.entries(removals).filter(([, items]) => items.length > 0)),
  }
  if (session.isJson)
    await session.terminal.line(JSON.stringify(document, null, options.watch ? 0 : 2))
  const inputs = projects.flatMap(({ file }) => (file === undefined ? [] : resolve(file)))
  return { ...all, sources: [{ inputs, files: [] }, ...fns.map(one => one.sources)] }
}

/** The target's report adds to `removals`. */
export async function targetOf(
  session: Session,
  project: Project,
  options: ProjectOptions,
  removals: Removals,
): Promise<Target> {
  const { client, terminal, host } = session
  const { prune, isDry } = options
  const variables = { ...host.env, ...options.envFile?.values }
  for (const fn of project.fns) warnOfPaths(fn, text => terminal.note(text))
  // With --no-trigger, it is no mistake that a path or a host is ignored.
  const routed = project.fns.map(one => withFlags(one, { ...options, trigger: true }))
  for (const text of projectWarnings({ ...project, fns: routed }, variables)) terminal.note(text)
  const app = appRequest(project, variables)
  const storedApp = await findApp(client, app.name)
  const storedFns = storedApp === undefined ? [] : await listFns(client, storedApp.id)
  const flags = fnFieldsFrom(options)
  const requests = routed.map(fn => ({ ...fnRequest(fn, flags, variables), file: fn.file }))
  checkFieldsTogether(requests, prune && project.isWhole ? [] : storedFns, project.stage)
  await checkStage(session, project, { app: storedApp, fns: storedFns }, options)
  if (app.redis === false) await confirmLossOfKeys(session, app.name, options)
  const shared = sharedByBuilds(project, { ...app.config, ...flags.config })
  const fns = project.fns.map(given => {
    const fn = withFlags(given, options)
    const { name, annotations, ...fields } = fnRequest(fn, flags, variables)
    const config = { ...app.config, ...fields.config }
    const existing = { app: storedApp, fn: storedFns.find(one => one.name === name) }
    const build = async (): Promise<BuiltFn> => {
      const path = resolve(fn.dir, fn.fields.code ?? '.')
      const target = { app: app.name, name, config, file: project.file }
      // A ready image has other packages than the directory, and a Compose file its own Redis.
      if (app.redis === undefined && !isDry && !fn.fields.image && !fn.build)
        await hintAtRedis(session, target, existing, path)
      const job = { ...shared, session, options, appName: app.name, fn, existing, config }
      return buildFn(await withEarlierStart({ ...job, annotations }, path))
    }
    const declared = declarationsOf(given, fn)
    return { name, isLabelled: true, annotations, build, fields: { ...fields, ...declared } }
  })
  const backlogs = prune || isDry ? await listBacklogs(client) : []
  const dropped = storedFns.filter(old => project.isWhole && !fns.some(fn => fn.name === old.name))
  if (project.isWhole)
    for (const text of renameWarnings(storedFns, project.fns)) terminal.note(text)
  const handover = { stored: storedFns, dropped, wanted: fns }
  if (storedApp) await checkHandovers(session, { ...handover, app: storedApp }, options)
  const left = prune ? await listLeftBehind(client, app.name, dropped) : []
  const pendingSecrets =
    storedApp && left.length > 0 ? await listPendingSecrets(client, storedApp.id) : []
  if (prune && !isDry) await confirmLossOfSecrets(session, app.name, dropped, pendingSecrets)
  const keptPaths = prune ? [] : dropped.map(({ name }) => `${app.name}/${name}`)
  // A stage's first deploy may fail halfway, and its next one must then not need --force.
  const isFirst = storedApp === undefined || (storedFns.length === 0 && project.stage !== undefined)
  const stage = isFirst && { [stageKey]: stageValueOf(project) }
  return {
    app: { ...app, annotations: { ...app.annotations, ...stage } },
    fns,
    isNamedByFiles: ownAppOf(project) === app.name,
    explain: error => withRenameHint(error, keptPaths),
    finish: async () => storedApp && recordStage(session, project, storedApp),
    async report(result) {
      const removed = backlogs.filter(one => isRemoved(one, result))
      removals.queues.push(...removed)
      removals.left_behind.push(...left)
      if (session.isJson) return
      const kinds = await fetchChangedKinds(client, app.name, result, storedFns)
      const facts = {
        removed,
        left,
        pendingSecrets,
        kinds,
        isDev: session.flags.isDev,
        reword: (text: string) => inFieldWords(text, host.argv),
      }
      await terminal.line(await describeProject(app.name, result, facts, options))
    },
  }
}

async function withEarlierStart(job: CodeJob, path: string): Promise<CodeJob> {
  const { session, fn, existing } = job
  const { start, exec, commands, mode = 'service', image, dockerfile } = fn.fields
  const source = {
    existing,
    path: image === undefined ? path : undefined,
    hasDockerfile: (dockerfile ?? fn.build) !== undefined,
    isDeclared: (start ?? exec ?? commands?.web) !== undefined || mode !== 'service',
    label: `${fn.name}: `,
  }
  const { options, annotations } = await recallStart(session, source, job.options)
  return { ...job, options, annotations: { ...job.annotations, ...annotations } }
}

function sharedByBuilds({ fns }: Project, sharedConfig: CodeJob['sharedConfig']) {
  return {
    claimedCommands: new Set<string>(),
    builtIds: new Map<string, string>(),
    doneSteps: new Set<string>(),
    sharedConfig,
    projectFns: fns,
  }
}

/** Until all nodes are upgraded, a cluster cannot keep the keys of a Redis that is turned off. */
async function confirmLossOfKeys(
  session: Session,
  name: string,
  { isDry }: ProjectOptions,
): Promise<void> {
  const { client, terminal } = session
  if (client.clusterVersion >= keptKeysSince) return
  const app = await findApp(client, name)
  const keys = app && (await describeKeys(client, app.id))
  if (app === undefined || keys === undefined) return
  terminal.note(`warning: "redis: false" deletes ${keys} of ${name}, until all nodes are upgraded`)
  if (isDry) return
  const loss = await exportAdvice(client, name, app.id)
  await requireConsent(session, { loss, action: 'deleting keys', word: name })
}

/** Also true for a function that only `--prune` would remove, which is kept without details. */
function isRemoved(backlog: WireBacklog, { changes }: DeployResult): boolean {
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
      '--name, --path, --start and --host only apply to a single service or function',
      {
        hint: 'write them into the project file, or name the directory of one function',
      },
    )
  }
  const empty = projects.find(one => one.fns.length === 0 && !one.listsFunctions)
  if (prune && empty !== undefined) {
    throw new CliError(
      'usage',
      `${empty.file} has no services or functions, so --prune would remove all`,
      {
        hint: 'if that is intended, write functions: {}',
      },
    )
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
