/** The options and results that deploys of files, images and projects share. */
import type { BundleContent } from '../../bundler/bundle.ts'
import type { CodeOptions } from '../../bundler/content.ts'
import type { FnOptions } from '../options.ts'
import type { BuildFlags } from './flags/code-options.ts'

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
  readonly registry?: string
  readonly push?: boolean
}

/** The options for deploying one function, after its names were resolved. */
export interface FnDeployOptions extends FnOptions, HostOptions {
  readonly app: string
  readonly name: string
  readonly path?: string
  readonly trigger: boolean
  readonly format?: string
  readonly dialect?: string
  readonly runtime?: string
  /** Whether to run a trial start before changing anything. */
  readonly check?: boolean
  /** The file that the code comes from. */
  readonly source?: string
  /** Whether the name came from `--name` rather than from the file. */
  readonly isNamed?: boolean
  /** The percentage of calls for the new version; false means none. */
  readonly traffic?: number | false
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
  /** Its private ports, each with its `host:port`. */
  readonly tcp?: readonly { readonly port: number; readonly address: string }[]
  /** Absent if the server is too old to keep versions. */
  readonly version?: number
  /** The version's own URL and share of calls, if it did not become the current version. */
  readonly staged?: { readonly url: string; readonly percent: number }
  /** Explains how the deploy affected the function's other versions. */
  readonly note?: string
}

/** The code to deploy: an uploaded bundle or a Docker image. */
export interface Code {
  readonly image: string
  /** The value for `fnd.io/digest`; null removes it. */
  readonly digest: string | null
  /** Whether the code has its own routes. */
  readonly isApp?: boolean
  /** The files of the bundle; absent for an image. */
  readonly content?: BundleContent
}
