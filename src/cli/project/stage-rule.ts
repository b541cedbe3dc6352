/** Keeps one stage of a project from replacing another by mistake. Pure. */
import type { Project } from './load.ts'

/** The app's annotation with the stage that was last deployed to it; `false` for none. */
export const stageKey = 'fnd-deploy/stage'

export interface DeployedApp {
  /** The value of `stageKey`. An app that no project has deployed may lack it. */
  readonly recorded: unknown
  readonly hasFunctions: boolean
}

export interface StageClash {
  /** Otherwise it is a warning. */
  readonly isRefused: boolean
  readonly message: string
  readonly hint: string
}

type Staged = Pick<Project, 'name' | 'stage' | 'plainApp' | 'stageApps'>

/** The app that the files name for this stage, whatever `--app` says. */
export function ownAppOf({ stage, plainApp, stageApps }: Staged): string | undefined {
  return stage === undefined ? plainApp : stageApps.get(stage)
}

export function stageValueOf({ stage }: Pick<Project, 'stage'>): string | false {
  return stage ?? false
}

/**
 * Only `--app` can get a deploy refused. If the files themselves name the app for this stage, a
 * script that alternates between stages does what its author wrote.
 */
export function stageClashOf(
  project: Staged,
  { recorded, hasFunctions }: DeployedApp,
): StageClash | undefined {
  const { name, stage, plainApp, stageApps } = project
  if (!hasFunctions || recorded === stageValueOf(project)) return undefined
  const ownApp = ownAppOf(project)
  const replaces = `this deploy ${phraseOf(stage)} replaces its code and settings`
  const leaveOut = `leave out --app to deploy to ${ownApp}`
  if (recorded !== undefined) {
    const former = typeof recorded === 'string' ? recorded : undefined
    const flag = former === undefined ? 'leave out --stage' : `pass --stage ${former}`
    const keep = `to update ${name} as before, ${flag}`
    return {
      isRefused: ownApp !== name,
      message: `${name} was deployed ${phraseOf(former)}, and ${replaces}`,
      hint: ownApp === name ? keep : `${leaveOut}; ${keep}`,
    }
  }
  const [other] = (name !== plainApp && [...stageApps].find(([, app]) => app === name)) || []
  if (ownApp === name || (stage === undefined && other === undefined)) return undefined
  return {
    isRefused: true,
    message: `${name} may have been deployed ${phraseOf(other)}, and ${replaces}`,
    hint: leaveOut,
  }
}

function phraseOf(stage: string | undefined): string {
  return stage === undefined ? 'without a stage' : `with the stage ${stage}`
}
