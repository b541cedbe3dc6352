/** What the manual promises about one app. A value of 0 is not set. */
import type { Setup } from '../steps.ts'

export interface Version {
  release: number
  files: number
  config: number
  isBroken: boolean
  /** The position of the version that served before this one. */
  previous?: number | undefined
  /** It was deployed while the service was stopped, and has not served since. */
  isUntried?: boolean | undefined
  /** The manual does not say whether a restore adds a version or edits the current one. */
  isRestored?: boolean
}

/** What a process has in its environment. */
export interface Values {
  release: number
  config: number
  secret: number
  appConfig: number
  appSecret: number
}

export interface Service {
  versions: Version[]
  /** The position of the stored version. */
  current: number
  canary?: number | undefined
  secret: number
  isStopped: boolean
  /** How often a rollback has brought it back, each time without its earlier versions. */
  returns?: number
  /** What keeps serving after a failed rollout. */
  fallback?: { version: number; values: Values } | undefined
}

export interface App {
  services: Record<string, Service>
  config: number
  secret: number
  /** The one wanted version of the mounted folder. */
  files: number
  /** The stored job of a Compose stack. No process shows it, but a rollback has it to undo. */
  job: string
  host: number
  port: number
}

export interface DeployRecord {
  before: App
  after: App
  /** Its position among all deploys and rollbacks, of which fnd keeps the last ten. */
  serial: number
  /** The next deploy is its repeat, and one rollback undoes both. */
  hasFailed: boolean
  /** Its rollback may restart these services even if it has stored nothing. */
  outdated: string[]
  /** Its command got a signal, so it counts as failed even if all its changes took effect. */
  wasInterrupted?: boolean
  /** It includes failed deploys before it. */
  isMerged?: boolean
  /** `web` has gone further back than to before it, so it is not undone with a later deploy. */
  isReplaced?: boolean
}

/** The acknowledged writes. */
export interface Data {
  rows: number[]
  uploads: number[]
}

export interface Model extends Setup {
  app: App
  data: Data
  /** The deploys that a rollback can undo, the latest last. */
  records: DeployRecord[]
  serial: number
  /** The last deploy has failed without changing `web`, so the rollback of `web` stops at it. */
  hasAttempt?: boolean
  /** The last deploy has left this service as it is, so it may have started with older files. */
  leftOver?: string
  backup?: { app: App; data: Data }
  snapshot?: number[]
  drained?: number | undefined
  /** How many nodes still run the former release. */
  oldNodes: number
  /** A second exit would make a service `crashing`, for a time that the model cannot know. */
  killed: string[]
}

/** One result that the manual allows. */
export interface Outcome {
  model: Model
  /** The exit code of each command. `any` is for one that gets a signal. */
  codes: (number | 'any')[]
  /** The command's output contains this. */
  says?: RegExp
  /** The releases whose job must have run. */
  jobs?: number[]
  /** These services have new processes afterwards, and those the same ones. */
  replaced?: string[]
  kept?: string[]
  /** These services must have started with the files that the folder has now. */
  refreshed?: string[]
  home?: { service: string; node: number }
}

/** If the result of one alternative is open, so that its list is empty, none can be ruled out. */
export function eitherOf(alternatives: readonly Outcome[][]): Outcome[] {
  return alternatives.some(one => one.length === 0) ? [] : alternatives.flat()
}

export function emptyModel(setup: Setup, oldNodes: number): Model {
  const app = { services: {}, config: 0, secret: 0, files: 0, job: '', host: 0, port: 0 }
  const data = { rows: [], uploads: [] }
  return { ...setup, app, data, records: [], serial: 0, oldNodes, killed: [] }
}

export function serviceOf(app: App, name: string): Service {
  const service = app.services[name]
  if (service === undefined) throw new Error(`the model has no service ${name}`)
  return service
}

export function versionOf(service: Service, position = service.current): Version {
  const version = service.versions[position]
  if (version === undefined) throw new Error(`the model has no version ${position}`)
  return version
}

export function servingPositionOf(service: Service): number {
  return service.fallback?.version ?? service.current
}

/** The version to which the rollback of the next deploy returns. */
export function lastServedPositionOf(service: Service): number {
  const position = servingPositionOf(service)
  const { isUntried, previous = position } = versionOf(service, position)
  return isUntried ? previous : position
}

export function setIsStopped(service: Service, isStopped: boolean): void {
  service.isStopped = isStopped
  if (!isStopped) versionOf(service).isUntried = undefined
}

export function valuesOf(app: App, service: Service, position = service.current): Values {
  const { release, config } = versionOf(service, position)
  return { release, config, secret: service.secret, appConfig: app.config, appSecret: app.secret }
}

export function servingValuesOf(app: App, service: Service): Values {
  return service.fallback?.values ?? valuesOf(app, service)
}

/** Makes a version the stored one. If it is broken, what has served so far goes on. */
export function switchTo(app: App, service: Service, position: number): void {
  const serving = { version: servingPositionOf(service), values: servingValuesOf(app, service) }
  service.fallback = versionOf(service, position).isBroken ? serving : undefined
  service.current = position
  service.canary = undefined
  if (!service.isStopped) versionOf(service).isUntried = undefined
}

export function hasFailedRollout(app: App): boolean {
  return Object.values(app.services).some(service => service.fallback !== undefined)
}

export function runningNamesOf(app: App): string[] {
  return Object.keys(app.services).filter(name => !serviceOf(app, name).isStopped)
}
