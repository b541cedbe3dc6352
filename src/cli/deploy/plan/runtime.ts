/** The client's part in the choice of a service's runtime: it knows the code, but not the nodes. */

import { runtimeSetting } from '../../../model/services/runtime.ts'
import type { Session } from '../../session.ts'
import type { UploadedFn } from '../types.ts'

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
