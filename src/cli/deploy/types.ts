/** What the steps of a deploy (`pipeline.ts`) pass to each other. */

import type { CliError } from '../../base/cli-error.ts'
import type { BundleContent } from '../../bundler/bundle.ts'
import type { CodeOptions } from '../../bundler/content.ts'
import type { MountedFiles } from '../../bundler/mounted-files.ts'
import type { BodyOf } from '../../wire/client.ts'
import type { ProjectChange } from '../../wire/deploys.ts'
import type { FnOptions } from '../flags/options.ts'
import type { Existing } from '../objects.ts'
import type { Change } from '../outcome/rollouts.ts'
import type { Expectation } from '../outcome/service-states.ts'
import type { PortAdvice } from '../outcome/waiting-starts.ts'
import type { ShownAnnotations } from '../output/schedule-text.ts'
import type { DeployAttempts } from './attempts.ts'
import type { ImagePlan } from './build/image-mode.ts'
import type { BuildFlags } from './flags/code-options.ts'
import type { CurrentPin } from './plan/current-pin.ts'
import type { Adoption } from './plan/schedules.ts'
import type { RepeatedBuild } from './upload/kept-build.ts'
import type { Sources } from './watch.ts'

export interface HostOptions {
  /** Additional host names at which to serve the function; false removes them. */
  readonly host?: readonly string[] | false
  readonly shareHost?: boolean
  readonly redirectWww?: boolean
}

/** The parsed flags of `fnd deploy`. */
export interface DeployOptions
  extends FnOptions,
    HostOptions,
    BuildFlags,
    Omit<CodeOptions, keyof FnOptions> {
  readonly build?: boolean
  readonly app?: string
  readonly name?: string
  readonly path?: string
  readonly trigger: boolean
  readonly watch?: boolean
  readonly image?: string
  readonly dockerfile?: string | true
  readonly check: boolean
  readonly traffic?: number | false
  readonly stage?: string
  readonly prune?: boolean
  /** Deploy a stage to an app that has another. */
  readonly force?: boolean
  readonly registry?: string
  readonly push?: boolean
  /** A project's databases follow their tags too, and take a new build of the same sources. */
  readonly updateImages?: boolean
  readonly rollbackOnFailure?: boolean
  /** Set by `fnd deploy`, but not by the commands whose failures a rollback need not know of. */
  readonly deployAttempts?: DeployAttempts
  /** Report the changes without making them. */
  readonly isDry?: boolean
  /** By default, a service that does not run afterwards only gets a warning. */
  readonly expectation?: Expectation
}

/** The flags for one function, after its names were resolved. */
export interface NamedOptions extends DeployOptions {
  readonly app: string
  readonly name: string
  readonly format?: string
  readonly dialect?: string
}

/** What `fnd deploy --json` prints. */
export interface Deployed {
  readonly app: string
  readonly fn: string
  readonly app_id: string
  readonly fn_id: string
  /** The trigger's URL; null if the function has no trigger. */
  readonly url: string | null
  readonly invoke_url: string
  /** Present if every call needs a token or the invoke key. */
  readonly private?: true
  /** The URL at the first host name that is not a wildcard. */
  readonly host_url?: string
  /** The URLs at all host names. */
  readonly host_urls?: readonly string[]
  /** For each address with a prefix such as `/api/*`, the path that the function sees there. */
  readonly seen_paths?: Readonly<Record<string, string>>
  /** How many processes of each of the Procfile's other types the current version runs. */
  readonly processes?: Readonly<Record<string, number>>
  /** Present for a service that takes no requests. */
  readonly has_web?: false
  /** The service's private ports, each with its `host:port`. */
  readonly tcp?: readonly { readonly port: number; readonly address: string }[]
  /** The service's published ports, such as `2222/tcp -> 22`. */
  readonly published?: readonly string[]
  /** Absent if the server is too old to keep versions. */
  readonly version?: number
  /** The version's own URL and share of calls, if it did not become the current version. */
  readonly staged?: { readonly url: string; readonly percent: number }
  /** Explains how the deploy affected the function's other versions. */
  readonly note?: string
}

export type ProjectBody = BodyOf<'POST /fnd/v1/projects'>

/** A project: an app with the functions to deploy. A file, a directory or an image has one. */
export interface Target {
  /** The services that are treated as jobs although their file does not say so outright. */
  readonly presumedJobs?: readonly string[] | undefined
  readonly app: Omit<ProjectBody, 'functions'>
  readonly fns: readonly FnSource[]
  /** Whether project files name the app and its functions, which can then have secrets already. */
  readonly isNamedByFiles?: boolean
  /** Without `is_whole`: a stored function that `fns` lacks has left the project, but stays. */
  readonly listsAllFunctions?: boolean
  readonly advisePort?: PortAdvice
  /** May add a hint to the server's refusal. */
  readonly explain?: (error: CliError) => CliError
  /** Called under the lock. Returns undefined if the app is as it was when this was planned. */
  readonly replan?: () => Promise<Target | undefined>
  /** Called under the lock, after a successful deploy. */
  readonly finish?: () => Promise<void>
  readonly report?: (result: DeployResult) => Promise<void>
}

export interface FnSource {
  readonly name: string
  /** The function's part of the request, except what depends on the code. */
  readonly fields: Partial<ProjectBody['functions'][number]>
  /** Whether notes and errors begin with the function's name. */
  readonly isLabelled?: boolean
  /** What `build` starts from. If a new plan has others, the function is built again. */
  readonly annotations?: ShownAnnotations | undefined
  readonly build: () => Promise<BuiltFn>
  /** Repeats the guards of `build`, for code that a new plan keeps. */
  readonly checkAgain?: (existing: Existing) => Promise<unknown>
}

export interface BuiltFn {
  readonly existing: Existing
  readonly annotations: ShownAnnotations
  readonly code: { readonly content: BundleContent } | ImageCode
  /** What a project mounts in an image. With `null`, the files of earlier deploys are removed. */
  readonly mountedFiles?: MountedFiles | null
  /** If this is absent, the schedules that earlier deploys have adopted stay. */
  readonly schedules?: Pick<Adoption, 'declared' | 'obstacle'>
  readonly sources: Sources
}

export interface ImageCode {
  readonly image: string
  /** Set if this deploy has built the image: a name for it that no other deploy can move. */
  readonly buildName?: string | undefined
  readonly repeated?: RepeatedBuild | undefined
  readonly plan?: ImagePlan
  /** How the server gets the image. Without it, the image is only named. */
  readonly transfer?: {
    readonly pull: string | undefined
    readonly isBuilt: boolean | undefined
    readonly current: CurrentPin | undefined
  }
}

export interface UploadedFn extends Pick<FnSource, 'name' | 'fields'> {
  /** Undefined for a new function. */
  readonly storedId: string | undefined
  /** Undefined for a new app. */
  readonly appId: string | undefined
  /** The command that gives the function a secret. */
  readonly secretAdvice: string
  readonly sources: Sources
  /** The function's annotations before the deploy. */
  readonly stored: ShownAnnotations
  readonly image: string
  /** The mounted files of earlier deploys are to be removed. */
  readonly mountsNoFiles?: boolean
  /** The files of a bundle. */
  readonly content?: BundleContent
  readonly imageMode?: ImagePlan['mode'] | undefined
  /** The annotations to send. */
  readonly annotations: Record<string, unknown>
}

/** One atomic change. */
export interface DeployRequest extends Pick<Target, 'presumedJobs'> {
  /** The functions sent so far, with the stored version once it is known. All requests share it. */
  readonly sent?: Map<string, number | undefined> | undefined
  readonly body: ProjectBody
  /** In the order of `body.functions`. */
  readonly fns: readonly UploadedFn[]
  /** The names of the jobs that run once the request is stored. */
  readonly runs?: readonly string[]
  /** Whether the deploy goes on without waiting for the request's services. */
  readonly isAhead?: boolean
  /** On the last request: the unchanged functions that earlier steps leave out. */
  readonly unchanged?: readonly string[]
}

export interface Stored {
  readonly changes: readonly ProjectChange[]
  readonly functions: readonly Deployed[]
}

export interface Committed extends Stored, Change {
  /** The services of whose 5xx response the command has warned. */
  readonly warnedFnIds: readonly string[]
}

export interface DeployResult extends Stored {
  readonly fns: readonly UploadedFn[]
}
