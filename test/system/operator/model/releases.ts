/** Deploys and rollbacks, as in docs/topics/deploys.md. A function may change the given model. */
import type { Deploy } from '../actions.ts'
import {
  type App,
  failsToStart,
  type Model,
  namesOf,
  type Outcome,
  type Release,
  type Service,
  serviceOf,
} from './state.ts'

/** fnd keeps at least this many deploys of an app, and versions of a service. */
const keptCount = 10

function lastServedOf({ releases }: Model): number | undefined {
  const last = releases.at(-1)
  return last?.waitsFor.length === 0 ? releases.length - 1 : last?.previous
}

/** Undoing a failed deploy leads to the last release even if that waits for stopped services. */
function isTarget({ releases, stopped }: Model, at: number): boolean {
  const waitsFor = releases[at]?.waitsFor ?? []
  return waitsFor.every(name => at === releases.length - 1 && stopped.includes(name))
}

/** The positions of the last release, and of those that have served before it, newest first. */
function chainOf(releases: readonly Release[], at = releases.length - 1): number[] {
  const previous = releases[at]?.previous
  return previous === undefined ? [at] : [at, ...chainOf(releases, previous)]
}

export function save(model: Model, { previous } = { previous: lastServedOf(model) }): Release {
  const waitsFor = failsToStart(model.app.services.web) ? ['web'] : []
  const release = { app: structuredClone(model.app), previous, waitsFor, deploys: model.deploys }
  model.releases.push(release)
  model.hasFailed = false
  return release
}

export function isSaved({ app, releases }: Model): boolean {
  return Bun.deepEquals(app, releases.at(-1)?.app)
}

/** Makes a new version, unless the service has this content already. */
export function store(model: Model, name: string, service: Service): void {
  const now = model.app.services[name]
  if (Bun.deepEquals(service, { ...now, version: service.version })) return
  model.app.services[name] = service
  if (name === 'web') model.canary = undefined
}

export function deploy(model: Model, action: Deploy): Outcome[] {
  if (!isSpecified(model, action)) return []
  const before = structuredClone(model.app)
  const { isDone, hasJob } = runStages(model, action)
  const kept = keptSince(before, model.app)
  const codes: Outcome['codes'] = [action.interrupt ? 'any' : isDone ? 0 : 1]
  const { web, helper, files } = action.source
  const isRefreshed = action.interrupt?.at === 'job' && before.services[helper]?.files !== files
  const refreshed = isRefreshed ? helper : undefined
  const outcome = { model, codes, kept, jobs: hasJob ? [web] : [], refreshed }
  if (isDone) {
    model.deploys += 1
    save(model).waitsFor = untriedSince(before, model)
  } else if (action.flag !== '--rollback-on-failure') model.hasFailed = true
  else if (!Bun.deepEquals(before, model.app)) {
    const target = chainOf(model.releases).find(at => isTarget(model, at))
    return goTo(model, target ?? 0).map(() => ({ ...outcome, kept: [] }))
  }
  return [outcome]
}

function isSpecified(model: Model, { source, edit, flag, interrupt }: Deploy): boolean {
  const { app, workload, stopped } = model
  const { web, db } = app.services
  if (web === undefined || db === undefined) return true
  if (stopped.includes('web') && (source.failsAt === 'start' || interrupt?.at === 'start'))
    return false
  if (workload === 'processes' && web.config < 0) return false
  // Such a release passes only its first trial start, so it is repeated only as it is stored.
  if (workload === 'processes' && edit === 'none' && source.failsAt === 'start')
    return web.release === source.web && flag === undefined
  if (flag !== '--traffic=50%') return true
  const keepsDatabase = db.release === source.db && app.port === source.port
  const changesOnlyWeb = keepsDatabase && source.helper in app.services
  return changesOnlyWeb && !stopped.includes('web') && !failsToStart(web)
}

/** A changed database goes first, then the job, and then the rest with what `--prune` removes. */
function runStages(model: Model, { source, flaw, flag, interrupt }: Deploy) {
  const { app, versions } = model
  const isCompose = model.workload === 'compose'
  if (flaw === 'build' || flaw === 'secret') return { isDone: false, hasJob: false }
  const version = ++model.lastVersion
  const plain = { version, release: 1, files: source.files, config: 0, isBroken: false }
  app.port = source.port
  store(model, 'db', { ...plain, release: source.db, files: 0 })

  const isNewCode = Object.values(versions).every(one => one.service.release !== source.web)
  const hasJob = isCompose || (isNewCode && source.failsAt !== 'trial')
  if (isCompose) store(model, 'job', { ...plain, release: source.web })
  const endsEarly = flaw === 'job' || interrupt?.at === 'job' || source.failsAt === 'trial'
  if (endsEarly) return { isDone: false, hasJob }

  // A Compose file describes its services completely, and a project only with --prune.
  const config = isCompose || flag === '--prune' ? 0 : (app.services.web?.config ?? 0)
  const web = { ...plain, release: source.web, config, isBroken: source.failsAt === 'start' }
  app.host = source.host
  if (flag === '--traffic=50%') {
    versions[version] = { service: web }
    model.canary = web
    return { isDone: true, hasJob }
  }
  store(model, 'web', web)
  store(model, source.helper, plain)
  model.leftOver = source.helper === 'mail' ? 'post' : 'mail'
  if (flag === '--prune') {
    delete app.services[model.leftOver]
    app.config = 0
  }
  if (!web.isBroken) app.files = source.files
  return { isDone: !web.isBroken && interrupt === undefined, hasJob }
}

/** A deploy that only gives stopped services new versions has served once they have started. */
function untriedSince(before: App, { app, stopped }: Model): string[] {
  const services = { ...app.services }
  const names = stopped.filter(name => before.services[name]?.version !== services[name]?.version)
  for (const name of names) services[name] = before.services[name] as Service
  // The host name belongs to `web`, and the port to `db`.
  const { host } = names.includes('web') ? before : app
  const { port } = names.includes('db') ? before : app
  return Bun.deepEquals(before, { ...app, services, host, port }) ? names : []
}

function keptSince(before: App, after: App): string[] {
  const isSame = Bun.deepEquals(before.services.db, after.services.db)
  return isSame && before.config === after.config ? ['db'] : []
}

function goTo(model: Model, position: number): Outcome[] {
  const [before, release] = [model.app, model.releases[position]]
  if (release === undefined || model.deploys - release.deploys >= keptCount - 1) return []
  const previous = chainOf(model.releases).includes(position)
    ? release.previous
    : lastServedOf(model)
  const changes = !Bun.deepEquals(before, release.app) || model.canary !== undefined
  const app = structuredClone(release.app)
  const leftOver = changes ? undefined : model.leftOver
  Object.assign(model, { app, canary: undefined, leftOver, hasFailed: false })
  if (changes) save(model, { previous })
  return [{ model, codes: [0], kept: keptSince(before, app) }]
}

/** The rule for `fnd deploy || fnd rollback`. */
function hold(model: Model): Outcome[] {
  model.hasFailed = false
  return [{ model, codes: [0], kept: namesOf(model), says: /--rollback-on-failure/ }]
}

export function rollBackApp(model: Model): Outcome[] {
  const { app, releases, canary } = model
  if (model.hasFailed && isSaved(model)) return hold(model)
  const goesForward = ({ services }: App): boolean =>
    Object.entries(services).some(
      ([name, one]) => one.version > (app.services[name] ?? one).version,
    )
  const target = chainOf(releases)
    .slice(isSaved(model) ? 1 : 0)
    .find(at => {
      const saved = (releases[at] as Release).app
      return isTarget(model, at) && !goesForward(saved) && (canary || !Bun.deepEquals(app, saved))
    })
  return target === undefined ? [{ model, codes: [1], kept: namesOf(model) }] : goTo(model, target)
}

/** The operator gives the command twice, which must have the effect of giving it once. */
export function rollBackTo(model: Model, number: number): Outcome[] {
  const position = model.numbers[number] ?? -1
  if (model.releases[position]?.waitsFor.length !== 0) return []
  return goTo(model, position).map(outcome => ({ ...outcome, codes: [0, 0] }))
}

export function rollBackWeb(model: Model): Outcome[] {
  const { app, versions, releases } = model
  const web = serviceOf(app, 'web')
  if (model.hasFailed && Bun.deepEquals(web, releases.at(-1)?.app.services.web)) return hold(model)
  if (model.canary !== undefined) return switchWeb(model, web)
  const { previous = 0, isRestored } = versions[web.version] ?? {}
  const target = isRestored ? undefined : versions[previous]?.service
  const newer = Object.keys(versions).filter(one => Number(one) > (target?.version ?? 0))
  if (target === undefined || failsToStart(target) || newer.length >= keptCount) return []
  return switchWeb(model, target)
}

export function switchWeb(model: Model, service: Service): Outcome[] {
  model.app.services.web = structuredClone(service)
  model.app.files = service.files
  Object.assign(model, { canary: undefined, leftOver: undefined })
  save(model)
  return [{ model, codes: [0], kept: ['db'] }]
}
