/** Finds out whether an image follows Fn's contract or is a web service, by starting it as each. */

import { FndError } from '../../base/errors.ts'
import { postponedTrial, type Trial, type TryStart } from '../../exec/instances/trial.ts'
import { servicePolicyOf } from '../../exec/specs/service-policy.ts'
import { commandsSetting, ownCommandOnly, pidOneHintFor } from '../../model/images/service.ts'
import { ownImageDomain } from '../../model/images/stored-image.ts'
import type { FnInput } from '../../model/inputs.ts'
import type { App, Fn } from '../../model/objects.ts'
import {
  imageVolumesSetting,
  keepImageVolumesSetting,
} from '../../model/volumes/volume-settings.ts'
import type { Reads } from '../../store/state/state.ts'
import { type EnvironmentDeps, withServiceDefaults } from '../objects/environment.ts'

export interface ModeDeps extends EnvironmentDeps {
  readonly state: Pick<Reads, 'fn' | 'fns'>
  /** Has the function shown as down once it is deployed, until it starts or changes. */
  readonly recordFailedTrial: (app: App, fn: Fn, error: FndError) => void
  readonly tryStart: TryStart
}

export interface UnknownImage {
  readonly app: App
  /** The function as it would be deployed if it is no service. */
  readonly fn: Fn
  readonly input: FnInput
}

export interface ImageMode extends Trial {
  readonly isService?: boolean
  /** Set if it started in neither way, and is taken for a function. */
  readonly warning?: string
  /** Set if its start as a service is postponed, and it may still turn out to be a function. */
  readonly asFunction?: AsFunction
}

export interface AsFunction {
  /** The function as it would have been deployed, without the defaults of a service. */
  readonly fn: Fn
  /** Why it did not start. */
  readonly reason: string
}

/** Rejects with `FndError` if the image should not be deployed. */
export async function detectMode(
  deps: ModeDeps,
  { app, fn: given, input }: UnknownImage,
): Promise<ImageMode> {
  const { state, tryStart } = deps
  const fn = withoutImageVolumes(given)
  const failureAsFunction = (tried: Fn): Promise<FndError | undefined> =>
    tryStart(app, withUsualStartTime(tried)).then(() => undefined, keepOperational)
  // With a volume, what a start writes to a database would not match the discarded copy.
  const mayGoOnline = servicePolicyOf(fn, 'trial').trial !== 'none'
  // The image is tried as a function first, so that most functions never get a service's rights.
  const asFunction = await failureAsFunction(withoutNetwork(fn))
  if (asFunction === undefined) {
    // The container of this start serves the first call. A rollout or that call reports a failure.
    if (mayGoOnline) await failureAsFunction(fn)
    return { servesHttp: false }
  }
  const fallBack = (reason: string, error = asFunction, ofFunction = asFunction): ImageMode => {
    if (ofFunction.code === 'image-has-volume') throw ofFunction
    deps.recordFailedTrial(app, fn, error)
    return { servesHttp: false, warning: neitherWarning(reasonOf(ofFunction), reason) }
  }
  const isNew = state.fn(fn.id) === undefined
  const { memory = fn.memoryMb } = withServiceDefaults(deps, fn, withOwnCommand(input))
  const service = {
    ...fn,
    memoryMb: memory,
    annotations: { ...fn.annotations, [commandsSetting]: JSON.stringify(ownCommandOnly) },
  }
  // The volume of its `VOLUME` is planned only once the image is known to be a service.
  const postponed = imageVolumesSetting in given.annotations && postponedTrial
  const asService = postponed || (await tryStart(app, service).catch(keepOperational))
  // Deploys of Fn's images have never depended on a start, for which secrets may be missing yet.
  const mustStart = isNew && fn.image.startsWith(`${ownImageDomain}/`)
  if (asService instanceof FndError) {
    // The image may be a function that needs the network to start.
    const online = mayGoOnline ? await failureAsFunction(fn) : asFunction
    if (online === undefined) return { servesHttp: false }
    if (mustStart) throw asService
    return fallBack(reasonOf(asService), asService, online)
  }
  if (asService.isPostponed) {
    const mayFallBack = !mustStart && asFunction.code !== 'image-has-volume'
    return {
      ...asService,
      isService: true,
      ...(mayFallBack && { asFunction: { fn, reason: reasonOf(asFunction) } }),
    }
  }
  if (asService.status === undefined) return fallBack(asService.skipped ?? 'it was not tried')
  return { ...asService, isService: true }
}

/**
 * The image may be a service that migrates a database when it starts. This attempt would kill it
 * halfway, so it must not reach that database.
 */
function withoutNetwork(fn: Fn): Fn {
  return { ...fn, annotations: { ...fn.annotations, 'fnd.io/network': JSON.stringify('none') } }
}

/** A deploy sends these settings in case the image is a service. A function keeps no `VOLUME`. */
export function withoutImageVolumes<Given extends Pick<FnInput, 'annotations'>>(fn: Given): Given {
  const keys = [keepImageVolumesSetting, imageVolumesSetting]
  const others = Object.entries(fn.annotations ?? {}).filter(([key]) => !keys.includes(key))
  return { ...fn, annotations: Object.fromEntries(others) }
}

/** A service never opens Fn's socket, so this attempt would last for its whole start timeout. */
function withUsualStartTime(fn: Fn): Fn {
  const { 'fnd.io/start-timeout': _, ...annotations } = fn.annotations
  return { ...fn, annotations }
}

export function neitherWarning(asFunction: string, asService: string): string {
  const hint = pidOneHintFor(asService) ?? '--mode chooses'
  return (
    'the image started neither as a function nor as a web service, and is deployed as a ' +
    `function; ${hint}. As a function: ${asFunction}. As a service: ${asService}`
  )
}

export function withOwnCommand<Input extends FnInput>(input: Input): Input {
  return { ...input, annotations: { ...input.annotations, [commandsSetting]: ownCommandOnly } }
}

function keepOperational(cause: unknown): FndError {
  if (cause instanceof FndError) return cause
  throw cause
}

function reasonOf({ code, detail, message, failure }: FndError): string {
  if (code === 'init-timeout' && failure === undefined) return 'it did not listen on $FN_LISTENER'
  return code.startsWith('init-') ? (detail ?? message) : message
}
