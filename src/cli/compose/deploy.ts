/** `fnd deploy`, `fnd diff` and `fnd dev` for Compose files. */

import { CliError } from '../../base/cli-error.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import type { ProjectChange } from '../../wire/deploys.ts'
import { deploy } from '../deploy/pipeline.ts'
import { planRepeatably } from '../deploy/plan/replan.ts'
import { warnOfCertificates } from '../deploy/report/certificates.ts'
import type { Target } from '../deploy/types.ts'
import { fnFieldsFrom } from '../flags/function-options.ts'
import { printable } from '../output/terminal-text.ts'
import type { ProjectOptions } from '../project/code.ts'
import { type Removals, targetOf, withRewording } from '../project/deploy.ts'
import { renameWarnings, withRenameHint } from '../project/left-behind.ts'
import type { Project } from '../project/load.ts'
import type { Session } from '../session.ts'
import { withDeployedHostNames } from './deployed-host-names.ts'
import { unreadOverridesOf } from './find.ts'
import { confirmMissingFiles, warnOfMissingFiles } from './forgotten/check.ts'
import { type Selection, selectionOf } from './forgotten/selection.ts'
import { type Deployment, fetchDeployment, refuseLostSecrets } from './history.ts'
import { notePrivateFiles } from './mounts/private-files.ts'
import { anyOf } from './patterns.ts'
import { projectOf, refusalOf } from './project.ts'
import {
  adviseOnClosedPorts,
  describePlannedPublic,
  describePublic,
  fetchExposure,
} from './public.ts'
import { findStackName, stackOf } from './read.ts'
import type { Stack } from './spec/stack.ts'
import { noteShorterWaits } from './translate/conditions.ts'
import { otherPortAdvice } from './translate/ports.ts'
import { inComposeWords, writeComposeKey } from './words.ts'

export async function deployCompose(
  session: Session,
  paths: readonly string[],
  flags: ProjectOptions,
) {
  const { client, terminal, host } = session
  // Here an env file only fills in the Compose files, and is not config of every service.
  const { envFile: _, ...options } = flags
  let stack: Stack
  try {
    checkFlags(options)
    for (const path of unreadOverridesOf(paths))
      terminal.note(printable(`${path} is not read; to merge it, name it as well`))
    stack = stackOf(session, paths, flags)
  } catch (error) {
    await options.deployAttempts?.begin(findStackName(session, paths, flags) ?? '')
    throw error
  }
  await options.deployAttempts?.begin(stack.name)
  const reword = (text: string): string => inComposeWords(text, host.argv)
  const removals: Removals = { queues: [], left_behind: [] }
  const given = { stack, selection: selectionOf(stack, paths) }
  const shown = new Set<string>()
  let plan!: ComposePlan
  const target = await planRepeatably(session, stack.name, async () => {
    const guarded = await guardProject(session, given, flags, shown)
    plan = await withRewording(session, reword, () => planOf(session, guarded, options, removals))
    return plan.target
  })
  const { fns, ...result } = await withRewording(session, reword, async () => {
    const { changes, ...rest } = await deploy(session, [target], { ...options, prune: true })
    const all = { ...rest, changes: [...changes, ...plan.kept] }
    // The list of what is public takes the place of the addresses.
    await plan.report?.({ ...all, functions: [] })
    return { ...all, ...removals }
  }).catch(async error => {
    if (!options.isDry) await notePublicAfter(error, session, plan.project)
    throw error
  })
  const { project } = plan
  await warnOfCertificates(session, result.functions, reword)
  const exposure = options.isDry ? undefined : await fetchExposure(client, project.name)
  for (const line of adviseOnClosedPorts(stack, project, exposure)) terminal.note(printable(line))
  if (session.isJson) {
    await terminal.line(
      JSON.stringify({ ...result, public: exposure?.open }, null, options.watch ? 0 : 2),
    )
  } else {
    const lines = exposure
      ? describePublic(project, result.functions, exposure, session.flags.isDev)
      : describePlannedPublic(project)
    await terminal.line(lines.map(reword).map(printable).join('\n'))
  }
  const sources = [{ inputs: [...stack.reading.inputs], files: [] }, ...fns.map(one => one.sources)]
  return { ...result, sources }
}

/** Applies the guards that read the app's history. `shown` has the notes of an earlier call. */
async function guardProject(
  session: Session,
  { stack, selection }: { stack: Stack; selection: Selection },
  flags: ProjectOptions,
  shown: Set<string>,
): Promise<ComposeProject> {
  const deployed = await fetchDeployment(session.client, stack.name)
  const translated = translate(stack, deployed)
  const refusal = refusalOf(stack)
  for (const note of stack.reading.notes) {
    if (!shown.has(note) && (refusal === undefined || note.startsWith('warning:')))
      session.terminal.note(printable(note))
    shown.add(note)
  }
  // A missing file may be the reason for a refusal.
  const lacksFiles = await warnOfMissingFiles(session, stack, selection, flags)
  if (refusal !== undefined) throw refusal
  const project = lacksFiles
    ? await confirmMissingFiles(session, translated, deployed, flags)
    : translated
  // Recording too few files would let the same mistake pass the next time.
  return { stack, project, deployed, selection: lacksFiles && !flags.prune ? undefined : selection }
}

/** Adds to the stack's notes and refusals. */
function translate(stack: Stack, deployed: Deployment): Project {
  const project = withDeployedHostNames(stack, projectOf(stack, deployed), deployed)
  notePrivateFiles(stack, project, deployed)
  refuseLostSecrets(stack, project, deployed)
  noteShorterWaits(stack, project, deployed.fns)
  return project
}

/** The steps before the failure stay deployed, and may have published a service. */
async function notePublicAfter(
  failure: unknown,
  { client, terminal }: Session,
  project: Project,
): Promise<void> {
  if (!(failure instanceof CliError) || failure.reason === 'unreachable') return
  try {
    const lines = describePublic(project, [], await fetchExposure(client, project.name))
    terminal.note(
      [`the deploy failed, and leaves ${project.name} as follows:`, ...lines]
        .map(printable)
        .join('\n'),
    )
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    if (error.reason !== 'not-found')
      terminal.note(`warning: cannot list what is public: ${error.message}`)
  }
}

interface ComposeProject {
  readonly stack: Stack
  readonly project: Project
  readonly deployed: Deployment
  /** The files and profiles to record with the deploy; undefined to record none. */
  readonly selection: Selection | undefined
}

interface ComposePlan extends Pick<Target, 'report'> {
  readonly project: Project
  readonly target: Target
  /** The stored services that the files lack, and that stay. */
  readonly kept: readonly ProjectChange[]
}

/**
 * The files say everything about their services, so these services are always pruned: one whose
 * `ports` are gone must lose its address. Only `--prune` extends that to the rest of the app.
 */
async function planOf(
  session: Session,
  { stack, project, selection, deployed: { fns: stored } }: ComposeProject,
  flags: ProjectOptions,
  removals: Removals,
): Promise<ComposePlan> {
  const isWhole = flags.prune === true
  const options = { ...flags, prune: true }
  const own = await targetOf(
    session,
    { ...withKeptContainers(session, project), isWhole },
    options,
    removals,
  )
  if (!isWhole) for (const text of renameWarnings(stored, project.fns)) session.terminal.note(text)
  const orphans = stored
    .filter(({ name }) => !isWhole && !project.fns.some(one => one.name === name))
    .map(({ name }) => `${project.name}/${name}`)
  const kept = orphans.map(
    (name): ProjectChange => ({ action: 'keep', kind: 'function', name, details: [] }),
  )
  const target: Target = {
    ...own,
    app: { ...own.app, ...selection },
    listsAllFunctions: true,
    advisePort: (name, awaited, open) => otherPortAdvice(stack.services.get(name), awaited, open),
    presumedJobs: project.presumedJobs,
    explain: error => withRenameHint(error, orphans),
    report: async () => undefined,
  }
  return { project, target, kept, ...(own.report && { report: own.report }) }
}

/** An older cluster would refuse the setting, and `fnd dev` must leave no container behind. */
function withKeptContainers({ client, flags }: Session, project: Project): Project {
  const { since = 0 } = functionSettings.service.keepsContainer
  if (client.clusterVersion < since || flags.isDev) return project
  const fns = project.fns.map(fn =>
    fn.fields.run_once ? fn : { ...fn, fields: { keep_container: true, ...fn.fields } },
  )
  return { ...project, fns }
}

const foreignFlags = anyOf(`
  image exec entry name path host shareHost redirectWww start mode stage dockerfile include
  exclude override`)

/**
 * Refuses the flags for settings, because a flag would apply to every service, and the next deploy
 * would undo it.
 */
function checkFlags(options: ProjectOptions): void {
  const { annotations = {}, ...fields } = fnFieldsFrom(options)
  const [given] = [
    ...Object.keys(options).filter(one => foreignFlags.test(one)),
    ...Object.keys({ ...fields, ...annotations }),
  ]
  if (given === undefined) return
  const field = given
    .replace('fnd.io/', '')
    .replace(/-|(?=[A-Z])/g, '_')
    .toLowerCase()
  throw new CliError('usage', `a flag cannot set ${field} for the services of a Compose file`, {
    hint: ['stage', 'name'].includes(field)
      ? 'name a second file with the differences, and choose the app with --app'
      : `set ${writeComposeKey(field)} in the service, if need be in a second file`,
  })
}
