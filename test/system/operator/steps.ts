/** What the operator can do, as plain data, and how often it chooses each step. */
import * as fc from 'fast-check'

export type Workload = 'processes' | 'compose'

export interface Setup {
  readonly workload: Workload
  readonly nodes: 1 | 3
}

/** `none` repeats the last deploy. Only the Compose stack has mounted files. */
export type Edit = 'none' | 'code' | 'files' | 'db' | 'host' | 'port' | 'rename'
/** Where a deploy fails. A job fails for a passing reason, and a start until the next edit. */
export type Flaw = 'build' | 'secret' | 'job' | 'trial' | 'start'
export type Target = 'app' | 'web' | 'db'

export interface DeployStep {
  readonly kind: 'deploy'
  readonly edit: Edit
  readonly flaw?: Flaw
  /** The command gets the signal while the job runs, or while `web` starts in its rollout. */
  readonly interrupt?: { readonly at: 'job' | 'start'; readonly signal: 'SIGINT' | 'SIGKILL' }
  readonly flag?: '--prune' | '--rollback-on-failure' | '--traffic=50%'
}

/** Names the release that is this far behind the newest one. */
export interface RollbackToStep {
  readonly kind: 'rollback-to'
  readonly back: number
}

/** A change by hand. `web` does not start with a typo in its config. */
export interface ValueStep {
  readonly kind: 'config' | 'secret'
  readonly target: 'app' | 'web'
  readonly change?: 'typo' | 'unset'
}

export type SingleStep =
  | DeployStep
  | { readonly kind: 'rollback'; readonly target: 'app' | 'web' }
  | RollbackToStep
  | ValueStep
  | { readonly kind: 'restart' | 'stop' | 'start'; readonly target: Target }
  | { readonly kind: 'kill'; readonly target: 'web' | 'db' }
  | { readonly kind: 'move'; readonly target: 'web' | 'db'; readonly node: number }
  | { readonly kind: 'drain' | 'crash' | 'replace' | 'lose'; readonly node: number }
  | { readonly kind: 'undrain' | 'upgrade' | 'promote' }
  | { readonly kind: 'backup' | 'restore' | 'snapshot' | 'restore-snapshot' }

interface PairStep {
  readonly kind: 'pair'
  readonly steps: readonly [DeployStep, SingleStep]
}

/** After a quiet step the operator only looks, because a request can repair what is wrong. */
export type Step = (SingleStep | PairStep) & { readonly isQuiet?: boolean }

type Choice = readonly [weight: number, steps: fc.Arbitrary<SingleStep | PairStep>]

const oneOf = fc.constantFrom

/** Every combination of the values, which may repeat to be more likely. */
function stepsOf<T extends SingleStep>(values: { [K in keyof T]: readonly T[K][] }) {
  const fields = Object.entries(values).map(([key, list]) => [key, oneOf(...(list as unknown[]))])
  return fc.record(Object.fromEntries(fields), { noNullPrototype: true }) as fc.Arbitrary<T>
}

function deployChoicesOf({ workload }: Setup) {
  const isCompose = workload === 'compose'
  const kind = ['deploy'] as const
  const changes: Edit[] = isCompose ? ['code', 'files'] : ['code']
  const edit: Edit[] = [...changes, ...changes, 'db', 'host', 'port', 'rename']
  const late: Flaw[] = isCompose ? ['job', 'job', 'start'] : ['job', 'trial', 'start']
  const flaw: Flaw[] = ['build', 'secret', ...late]
  const interrupt = (['job', 'start'] as const).flatMap(at =>
    (['SIGINT', 'SIGKILL'] as const).map(signal => ({ at, signal })),
  )
  const deploys = stepsOf<DeployStep>
  return {
    deploy: [10, deploys({ kind, edit })],
    repeat: [5, deploys({ kind, edit: ['none'] })],
    prune: [3, deploys({ kind, edit: ['none', 'code', 'rename'], flag: ['--prune'] })],
    broken: [8, deploys({ kind, edit: [...changes, ...edit], flaw })],
    guarded: [3, deploys({ kind, edit, flaw, flag: ['--rollback-on-failure'] })],
    interrupted: [4, deploys({ kind, edit: [...changes, 'db'], interrupt })],
    canary: [isCompose ? 0 : 3, deploys({ kind, edit: ['code'], flag: ['--traffic=50%'] })],
  } satisfies Record<string, Choice>
}

function choicesOf(setup: Setup) {
  const steps = stepsOf<SingleStep>
  const node = [0, 1, 2].slice(0, setup.nodes)
  const inCluster = (weight: number) => (setup.nodes === 3 ? weight : 0)
  const withVolume = setup.workload === 'compose' ? (['db', 'web'] as const) : (['db'] as const)
  const deploy = stepsOf<DeployStep>({ kind: ['deploy'], edit: ['code'] })
  const rollback = steps({ kind: ['rollback'], target: ['app', 'app', 'web'] })
  const restart = steps({ kind: ['restart'], target: ['web', 'web', 'db', 'app'] })
  const values = steps({ kind: ['config', 'secret'], target: ['web', 'web', 'app'] })
  const second = fc.oneof(deploy, rollback, restart, values)
  const pair = fc.tuple(deploy, second).map((both): PairStep => ({ kind: 'pair', steps: both }))
  return {
    ...deployChoicesOf(setup),
    rollback: [14, rollback],
    rollbackTo: [6, steps({ kind: ['rollback-to'], back: [0, 1, 1, 2, 2, 3, 5] })],
    restart: [6, restart],
    values: [8, values],
    typo: [3, stepsOf<ValueStep>({ kind: ['config'], target: ['web'], change: ['typo'] })],
    unset: [4, stepsOf<ValueStep>({ kind: ['config'], target: ['web', 'app'], change: ['unset'] })],
    stop: [2, steps({ kind: ['stop'], target: ['app', 'web', 'db'] })],
    start: [12, steps({ kind: ['start'], target: ['app', 'app', 'web', 'db'] })],
    promote: [8, steps({ kind: ['promote'] })],
    kill: [4, steps({ kind: ['kill'], target: ['web', 'db'] })],
    crash: [3, steps({ kind: ['crash'], node })],
    drain: [3, steps({ kind: ['drain'], node })],
    undrain: [inCluster(10), steps({ kind: ['undrain'] })],
    move: [inCluster(4), steps({ kind: ['move'], target: withVolume, node })],
    replace: [inCluster(2), steps({ kind: ['replace', 'lose'], node })],
    backup: [3, steps({ kind: ['backup', 'snapshot'] })],
    restore: [5, steps({ kind: ['restore', 'restore-snapshot'] })],
    upgrade: [8 * setup.nodes, steps({ kind: ['upgrade'] })],
    pair: [4, pair],
  } satisfies Record<string, Choice>
}

/** Steps that need a certain state have a high weight, because they are skipped in all others. */
export function randomSteps(setup: Setup, only?: readonly string[]): fc.Arbitrary<Step> {
  const weighted = Object.entries<Choice>(choicesOf(setup))
    .filter(([name]) => only?.includes(name) ?? true)
    .map(([, [weight, arbitrary]]) => ({ weight, arbitrary }))
  return fc
    .tuple(fc.oneof(...weighted), oneOf(false, false, true))
    .map(([step, isQuiet]) => (isQuiet ? { ...step, isQuiet } : step))
}

/** The name under which a step's time is counted. */
export function labelOf(step: Step): string {
  if (step.kind !== 'deploy') return step.kind
  if (step.flaw !== undefined) return `deploy, broken ${step.flaw}`
  return step.interrupt === undefined ? `deploy ${step.flag ?? step.edit}` : 'deploy, interrupted'
}
