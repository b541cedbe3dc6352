/** What the manual promises about one app. A value of 0 is not set. */
import type { Setup } from '../steps.ts'

export interface Service {
  /** A later version has a higher number. */
  version: number
  release: number
  files: number
  /** A negative value is a typo, with which the service does not start. */
  config: number
  isBroken: boolean
}

interface Version {
  service: Service
  previous?: number | undefined
  hasServed?: boolean
  isRestored?: boolean
}

/** All that a release holds. The job of a Compose stack is a service that never keeps running. */
export interface App {
  services: Record<string, Service>
  config: number
  /** The one wanted version of the mounted folder. */
  files: number
  host: number
  port: number
}

export interface Release {
  app: App
  /** The position of the last release that has served before it. */
  previous?: number | undefined
  /** It has served once these services have started. */
  waitsFor: string[]
  /** How many deploys had succeeded when it was saved. */
  deploys: number
}

/** What a process has in its environment. */
export type Values = Record<'release' | 'config' | 'secret' | 'appConfig' | 'appSecret', number>

/** What a backup holds. A rollback changes only `app`. */
interface Contents {
  app: App
  secrets: { app: number; web: number }
  stopped: string[]
  /** The acknowledged writes. */
  data: { rows: number[]; uploads: number[] }
}

export interface Model extends Setup, Contents {
  releases: Release[]
  /** The position of each release whose number the operator has seen in `fnd versions`. */
  numbers: Record<number, number>
  deploys: number
  lastVersion: number
  /** A deploy has failed since the last release or rollback. */
  hasFailed?: boolean
  /** The versions of `web`, for its own rollback. */
  versions: Record<number, Version>
  canary?: Service | undefined
  /** What keeps serving after a failed rollout of `web`. */
  fallback?: Values | undefined
  /** The last deploy has left this service as it is, so it may have started with older files. */
  leftOver?: string | undefined
  backup?: Contents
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
  /** A service that an interrupted job's deploy restarts, if it has started with other files. */
  refreshed?: string | undefined
  home?: { service: string; node: number }
}

export function emptyModel(setup: Setup, oldNodes: number): Model {
  const app = { services: {}, config: 0, files: 0, host: 0, port: 0 }
  const contents = { app, secrets: { app: 0, web: 0 }, data: { rows: [], uploads: [] } }
  const history = { releases: [], numbers: {}, deploys: 0, lastVersion: 0, versions: {} }
  return { ...setup, ...contents, ...history, stopped: [], oldNodes, killed: [] }
}

export function serviceOf(app: App, name: string): Service {
  const service = app.services[name]
  if (service === undefined) throw new Error(`the model has no service ${name}`)
  return service
}

export function namesOf({ app }: Model): string[] {
  return Object.keys(app.services).filter(name => name !== 'job')
}

export function runningNamesOf(model: Model): string[] {
  return namesOf(model).filter(name => !model.stopped.includes(name))
}

export function failsToStart(service: Service | undefined): boolean {
  return service !== undefined && (service.isBroken || service.config < 0)
}

export function valuesOf({ app, secrets }: Model, name: string, service = serviceOf(app, name)) {
  const own = { release: service.release, config: service.config }
  const secret = name === 'web' ? secrets.web : 0
  return { ...own, secret, appConfig: app.config, appSecret: secrets.app }
}
