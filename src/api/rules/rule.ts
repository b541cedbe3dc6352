/** What a rule is. */

import { FndError } from '../../base/errors.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import type { SecretBox } from '../../store/secrets.ts'
import type { Reads } from '../../store/state/state.ts'
import type { FnChange, FnState, Transition } from '../../store/state/transition.ts'
import type { EnvironmentDeps } from '../objects/environment.ts'

/** What rules may look up besides the transition. */
export interface Facts extends Pick<EnvironmentDeps, 'bundles'> {
  readonly state: Pick<Reads, 'apps' | 'hasDeletedFn' | 'nodes' | 'triggers' | 'volumes'> &
    Pick<Reads, 'clusterVersion' | 'previousSecrets' | 'redisApp' | 'restarts'>
  readonly secrets: Pick<SecretBox, 'open'>
  /** The change is the rollback of an app, which may also remove functions. */
  readonly undoesDeploy?: boolean
  /** In the sandbox, what a service writes is in memory. */
  readonly isSandboxed: () => boolean
  /** Asks each connected node for its version of Node, which is undefined if it has none. */
  readonly nodeVersions: () => Promise<(string | undefined)[]>
}

/** Returns notices for the author of the change, or throws `FndError` to refuse it. */
export type Rule = (transition: Transition, facts: Facts) => Notice[]

export type WrittenFn = FnChange & { readonly after: FnState }

/** Makes a rule that judges each function that the command creates or alters. */
export function forWrittenFns(rule: (change: WrittenFn, facts: Facts) => Notice[]): Rule {
  return ({ fns }, facts) => fns.filter(isWritten).flatMap(change => rule(change, facts))
}

export function isWritten(change: FnChange): change is WrittenFn {
  return change.after !== undefined && change.after.wanted !== change.before?.wanted
}

export function isRollback({ steps }: FnChange): boolean {
  return steps.some(({ type }) => type === 'fn.traffic')
}

/** Runs a check that throws `FndError`. If `onlyWarns`, it returns that as a warning instead. */
export function enforce({ fn }: FnState, onlyWarns: boolean, check: () => unknown): Notice[] {
  try {
    check()
    return []
  } catch (error) {
    if (!onlyWarns || !(error instanceof FndError)) throw error
    return [notice('may-not-work', `warning: ${fn.name} may not work: ${error.message}`)]
  }
}
