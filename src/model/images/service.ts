/** An image that runs as a web service. Its settings stand for the manifest of a directory. */

import type { ServiceManifest } from '../manifests/service.ts'
import type { Fn } from '../objects.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { annotationKeyOf, readSettings } from '../settings/setting.ts'

const { commands } = functionSettings.service

export const commandsSetting = annotationKeyOf(commands)
/** The value of `commandsSetting` for an image that only runs its own command. */
export const ownCommandOnly: Readonly<Record<string, string>> = { web: '' }
/** The `runtime` in the result of a trial start of a service that runs an image. */
export const containerRuntime = 'container'

const runOnceSetting = annotationKeyOf(functionSettings.service.runsOnce)

/**
 * Whether the service is a job (`run_once`). Only deploys run a job, so it has no process types.
 */
export function runsOnce({ annotations }: Pick<Fn, 'annotations'>): boolean {
  return annotations[runOnceSetting] === 'true' && commandsSetting in annotations
}

/** Undefined for a bundle, and for an image that follows Fn's contract. */
export function imageServiceOf(fn: Pick<Fn, 'image' | 'annotations'>): ServiceManifest | undefined {
  if (fn.image.startsWith('bundle:') || !(commandsSetting in fn.annotations)) return undefined
  if (runsOnce(fn)) return { version: 1, kind: 'service', processes: {} }
  const { commands: processes } = readSettings({ commands }, fn.annotations)
  return processes && { version: 1, kind: 'service', processes }
}

/**
 * Returns a hint if the output of a failed start says that an init, such as s6-overlay, must be PID
 * 1.
 */
export function pidOneHintFor(output: string): string | undefined {
  const isAsked = /\b(?:only|must|not|requires?|needs?)\b.{0,40}\b(?:pid ?|process )1\b/i.test(
    output,
  )
  return isAsked ? 'if the image must be PID 1, pass --no-init' : undefined
}
