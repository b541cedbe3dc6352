/** Gives each step a number, which is the release that it deploys or the value that it sets. */
import type { DeployStep, RollbackToStep, SingleStep, Step, ValueStep, Workload } from './steps.ts'

/** The operator's checkout. Each number is that of the step which made the edit. */
export interface Source {
  readonly web: number
  readonly db: number
  /** The version of the mounted folder, or 0 if the workload has none. */
  readonly files: number
  readonly host: number
  /** Which of the site's two ports is published, or 0 for none. */
  readonly port: number
  /** The name of the third service. */
  readonly helper: 'mail' | 'post'
  /** Where this release of `web` fails. */
  readonly failsAt?: 'trial' | 'start' | undefined
}

export type Deploy = DeployStep & { readonly number: number; readonly source: Source }
type Numbered<T> = T & { readonly number: number }
export type SingleAction =
  | Deploy
  | Numbered<RollbackToStep & { readonly release: number }>
  | Numbered<ValueStep & { readonly value: number }>
  | Numbered<Exclude<SingleStep, DeployStep | RollbackToStep | ValueStep>>
export type Action =
  SingleAction | { readonly kind: 'pair'; readonly actions: readonly [SingleAction, SingleAction] }

export function firstDeployOf(workload: Workload): Deploy {
  const files = workload === 'compose' ? 1 : 0
  const source: Source = { web: 1, db: 1, files, host: 1, port: 0, helper: 'mail' }
  return { kind: 'deploy', edit: 'none', number: 1, source }
}

/** A pair takes `number` and the one after it. `newest` is the number of the last release. */
export function actionOf(step: Step, source: Source, number: number, newest: number): Action {
  const single = (one: SingleStep, own: number): SingleAction => {
    switch (one.kind) {
      case 'deploy':
        return { ...one, number: own, source: edited(source, one, own) }
      case 'rollback-to':
        return { ...one, number: own, release: newest - one.back }
      case 'config':
      case 'secret':
        return {
          ...one,
          number: own,
          value: one.change ? { typo: -own, unset: 0 }[one.change] : own,
        }
      default:
        return { ...one, number: own }
    }
  }
  if (step.kind !== 'pair') return single(step, number)
  const [first, second] = step.steps
  return { kind: 'pair', actions: [single(first, number), single(second, number + 1)] }
}

export function sourceAfter(action: Action, source: Source): Source {
  const first = action.kind === 'pair' ? action.actions[0] : action
  return first.kind === 'deploy' ? first.source : source
}

function edited(source: Source, { edit, flaw, interrupt }: DeployStep, number: number): Source {
  if (edit === 'none') return source
  const files = source.files === 0 ? 0 : number
  const change: Partial<Source> = {
    code: { web: number, files },
    files: { files },
    db: { db: number },
    host: { host: number },
    port: { port: (source.port + 1) % 3 },
    rename: { helper: source.helper === 'mail' ? ('post' as const) : ('mail' as const) },
  }[edit]
  const failsAt = flaw === 'trial' || flaw === 'start' ? flaw : undefined
  // A release command runs, and a missing secret stops a project's deploy, only for changed code.
  const needsCode = files === 0 && (flaw === 'job' || flaw === 'secret' || interrupt !== undefined)
  const isNewRelease = failsAt ?? source.failsAt ?? (needsCode || interrupt?.at === 'start')
  return { ...source, ...change, ...(isNewRelease && { web: number }), failsAt }
}
