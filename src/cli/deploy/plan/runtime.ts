/** The client's part in the choice of a service's runtime: it knows the code, but not the nodes. */

import { CliError } from '../../../base/cli-error.ts'
import { whyNotOnNode } from '../../../model/manifests/on-node.ts'
import { runtimeSetting } from '../../../model/services/runtime.ts'
import { fnFieldsFrom } from '../../flags/function-options.ts'
import type { Session } from '../../session.ts'
import type { DeployOptions, UploadedFn } from '../types.ts'

/** Whether the function is a service whose commands start Node, and whose code can run there. */
export function wantsNode({ content }: UploadedFn): boolean {
  return content?.nodeUse !== undefined && content.nodeUse.lacks === undefined
}

/** Gives the embedded runtime to a new service that says `node`, but uses Bun's APIs. */
export function withEmbeddedRuntime(session: Session, fn: UploadedFn): UploadedFn {
  const lacks = fn.content?.nodeUse?.lacks
  if (lacks === undefined || fn.storedId !== undefined || fn.annotations[runtimeSetting]) return fn
  session.noteOnce(`service ${fn.name} runs on the embedded runtime, because Node lacks ${lacks}`)
  return { ...fn, annotations: { ...fn.annotations, [runtimeSetting]: 'embedded' } }
}

/**
 * Refuses a deploy that asks for Node for code which would not run on it. A project's flag applies
 * to its JavaScript, so it is only refused if there is none. The server cannot tell a repeated flag
 * from the stored setting, but it alone judges modules.
 */
export function checkNodeRequests(fns: readonly UploadedFn[], options: DeployOptions): void {
  const asking = fns.filter(({ annotations }) => annotations[runtimeSetting] === 'node')
  const hasFlag = fnFieldsFrom(options).annotations?.[runtimeSetting] === 'node'
  const isFlagUnused = hasFlag && asking.length === 0 && !options.isDry
  for (const fn of isFlagUnused ? fns : asking) {
    const manifest = fn.content?.manifest
    const reason = manifest?.kind === 'module' ? undefined : whyNotOnNode(manifest)
    if (reason === undefined) continue
    throw new CliError('usage', `${fn.name} cannot have the runtime node, because ${reason}`, {
      hint:
        manifest?.kind === 'service'
          ? 'start it with node, or choose the runtime embedded'
          : 'leave out the runtime',
    })
  }
}
