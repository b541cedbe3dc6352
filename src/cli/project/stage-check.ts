/** Applies the rule of `stage-rule.ts` to a deploy, and records the stage in the app. */
import { CliError } from '../../base/cli-error.ts'
import type { WireApp, WireFn } from '../../wire/objects.ts'
import { changeAndFollow } from '../changes.ts'
import { isInteractive, requireWord } from '../consent/confirm.ts'
import type { DeployOptions } from '../deploy/types.ts'
import type { Session } from '../session.ts'
import type { Project } from './load.ts'
import { stageClashOf, stageKey, stageValueOf } from './stage-rule.ts'

/** Throws `CliError` if the deploy is refused, or the user declines it. */
export async function checkStage(
  { terminal, flags }: Session,
  project: Project,
  stored: { readonly app: WireApp | undefined; readonly fns: readonly WireFn[] },
  { isDry, force }: DeployOptions,
): Promise<void> {
  const recorded = stored.app?.annotations?.[stageKey]
  const clash = stageClashOf(project, { recorded, hasFunctions: stored.fns.length > 0 })
  if (clash === undefined || force) return
  if (clash.isRefused && !isDry) {
    const hint = `${clash.hint}; to replace it all the same, pass --force`
    throw new CliError('usage', clash.message, { hint })
  }
  terminal.note(`warning: ${clash.message}; ${clash.hint}`)
  if (isDry || flags.yes || flags.watch || !isInteractive(terminal)) return
  terminal.note('This deploy may go to the wrong app.')
  await requireWord(project.name)
}

/**
 * For an app that exists; a new one gets the annotation with its creation. Within the deploy, it
 * would count as a change of the app, which `fnd diff` reports and which runs release commands.
 */
export async function recordStage(session: Session, project: Project, app: WireApp): Promise<void> {
  const value = stageValueOf(project)
  if (app.annotations?.[stageKey] === value) return
  const body = { annotations: { [stageKey]: value } }
  try {
    await changeAndFollow(session, 'PUT /v2/apps/:app_id', { app_id: app.id, body })
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    session.terminal.note(
      `warning: ${app.name} is deployed, but its stage is not recorded: ${error.message}`,
    )
  }
}
