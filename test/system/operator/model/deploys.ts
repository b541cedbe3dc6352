/** Deploys and rollbacks, as in docs/topics/deploys.md. A function may change the given model. */
import type { Deploy } from '../actions.ts'
import {
  type App,
  type DeployRecord,
  eitherOf,
  hasFailedRollout,
  lastServedPositionOf,
  type Model,
  type Outcome,
  type Service,
  serviceOf,
  servingPositionOf,
  switchTo,
  type Version,
  valuesOf,
  versionOf,
} from './state.ts'

const keptCount = 10

export function deploy(model: Model, action: Deploy): Outcome[] {
  if (!isSpecified(model, action)) return []
  return deployWith(structuredClone(model), action)
}

function deployWith(model: Model, action: Deploy): Outcome[] {
  const before = structuredClone(model.app)
  const { isDone, hasJob } = runStages(model, action)
  const isUndone = !isDone && action.flag === '--rollback-on-failure'
  if (isUndone) {
    revert(model.app, { before, after: structuredClone(model.app) })
    model.serial += 1
  }
  const outdated = hasJob ? outdatedByJob(model, action) : []
  addRecord(model, isUndone ? structuredClone(model.app) : before, !isDone, outdated)
  const record = model.records.at(-1)
  if (record !== undefined && action.interrupt !== undefined) record.wasInterrupted = true
  return [
    {
      model,
      codes: [action.interrupt !== undefined ? 'any' : isDone ? 0 : 1],
      jobs: hasJob ? [action.source.web] : [],
      kept: !isUndone && hasSameDatabase(before, model.app) ? ['db'] : [],
      refreshed: action.interrupt?.at === 'job' ? refreshedAfterJob(model, action) : [],
    },
  ]
}

/**
 * The service that the deploy was about to give other files. When the former files are back, the
 * deploy restarts it if it has started with different ones, also after the command has been killed.
 * A service that the Compose file no longer names is left as it is.
 */
function refreshedAfterJob({ app }: Model, { source }: Deploy): string[] {
  const service = app.services[source.helper]
  return service !== undefined && versionOf(service).files !== source.files ? [source.helper] : []
}

/** The services that may have loaded other files than the folder has after this deploy's job. */
function outdatedByJob({ app, workload, leftOver }: Model, { source }: Deploy): string[] {
  if (workload !== 'compose') return []
  const sharers = Object.keys(app.services).filter(name => name !== 'db')
  return source.files === app.files ? sharers.filter(name => name === leftOver) : sharers
}

function isSpecified({ app, workload }: Model, action: Deploy): boolean {
  const { source, edit, flag, interrupt } = action
  const { web, db } = app.services
  if (web === undefined || db === undefined) return true
  if (web.isStopped && (source.failsAt === 'start' || interrupt?.at === 'start')) return false
  // Such a release passes only its first trial start, so it is repeated only as it is stored.
  if (workload === 'processes' && edit === 'none' && source.failsAt === 'start') {
    return versionOf(web).release === source.web && flag === undefined
  }
  if (flag !== '--traffic=50%') return true
  const keepsDatabase = versionOf(db).release === source.db && app.port === source.port
  const changesOnlyWeb = keepsDatabase && source.helper in app.services
  return changesOnlyWeb && !web.isStopped && !hasFailedRollout(app)
}

/** A changed database goes first, then the job, and then the rest with what `--prune` removes. */
function runStages(model: Model, { source, flaw, flag, interrupt }: Deploy) {
  const { app } = model
  const isCompose = model.workload === 'compose'
  if (flaw === 'build' || flaw === 'secret') return { isDone: false, hasJob: false }
  app.port = source.port
  store(app, 'db', { release: source.db, files: 0, config: 0, isBroken: false })

  const { web } = app.services
  const isNewCode = web === undefined || web.versions.every(one => one.release !== source.web)
  const hasJob = isCompose || (isNewCode && source.failsAt !== 'trial')
  if (isCompose) app.job = `release ${source.web} with files ${source.files}`
  const endsEarly = flaw === 'job' || interrupt?.at === 'job' || source.failsAt === 'trial'
  if (endsEarly) return { isDone: false, hasJob }

  // A Compose file describes its services completely, and a project only with --prune.
  const config = isCompose || flag === '--prune' || web === undefined ? 0 : versionOf(web).config
  const isBroken = source.failsAt === 'start'
  const version = { release: source.web, files: source.files, config, isBroken }
  app.host = source.host
  if (flag === '--traffic=50%' && web !== undefined) {
    web.canary = web.versions.push({ ...version, previous: web.current }) - 1
    return { isDone: true, hasJob }
  }
  store(app, 'web', version)
  store(app, source.helper, { release: 1, files: source.files, config: 0, isBroken: false })
  model.leftOver = source.helper === 'mail' ? 'post' : 'mail'
  if (flag === '--prune') {
    delete app.services[model.leftOver]
    // This comes last, because a version that keeps serving also keeps the app's former config.
    app.config = 0
  }
  if (!isBroken) app.files = source.files
  return { isDone: !isBroken, hasJob }
}

export function store(app: App, name: string, given: Version): void {
  const version = contentOf(given)
  const service = app.services[name]
  if (service === undefined) {
    app.services[name] = { versions: [version], current: 0, secret: 0, isStopped: false }
    return
  }
  if (Bun.deepEquals(contentOf(versionOf(service)), version)) return
  const previous = lastServedPositionOf(service)
  switchTo(app, service, service.versions.push({ ...version, previous, isUntried: true }) - 1)
}

function contentOf({ release, files, config, isBroken }: Version): Version {
  return { release, files, config, isBroken }
}

function hasSameDatabase(before: App, after: App): boolean {
  const valuesIn = (app: App) => app.services.db && valuesOf(app, app.services.db)
  return Bun.deepEquals(valuesIn(before), valuesIn(after))
}

function isEffective({ before, after }: DeployRecord): boolean {
  return !Bun.deepEquals(before, after)
}

/** Failed deploys are merged with the next that stores something or succeeds. */
function addRecord(model: Model, before: App, hasFailed: boolean, outdated: string[]): void {
  const { records } = model
  const after = structuredClone(model.app)
  const record = { before, after, serial: ++model.serial, hasFailed, outdated }
  const isMerged = (last: DeployRecord) =>
    !last.isReplaced && (!hasFailed || isEffective(record) || !isEffective(last))
  for (let last = records.at(-1); last?.hasFailed && isMerged(last); last = records.at(-1)) {
    records.pop()
    record.outdated = [...new Set([...record.outdated, ...last.outdated])]
    if (!isEffective(last)) continue
    const before = rewound(record.before, last)
    Object.assign(record, { before, serial: last.serial, isMerged: true })
  }
  if (isEffective(record) || hasFailed) records.push(record)
  const versionsIn = (app: App) => app.services.web?.versions.length
  model.hasAttempt = hasFailed && versionsIn(record.before) === versionsIn(record.after)
}

/** The app without the changes of a failed deploy, but with those that were made by hand since. */
function rewound(found: App, { before, after }: DeployRecord): App {
  const app = { ...structuredClone(found), job: before.job }
  for (const key of ['config', 'host', 'port'] as const) {
    if (found[key] === after[key]) app[key] = before[key]
  }
  if (before.files !== after.files) app.files = before.files
  for (const name of new Set([...Object.keys(before.services), ...Object.keys(after.services)])) {
    const former = before.services[name]
    if (former === undefined) delete app.services[name]
    else if (former.versions.length !== after.services[name]?.versions.length) {
      app.services[name] = former
      if (name === 'web') app.files = before.files
    }
  }
  return app
}

/**
 * After a failure that has changed nothing, a rollback changes nothing. But a deploy is also undone
 * together with the failed ones before it, so the manual allows both if there is such a one.
 */
export function rollBack(model: Model, target: 'app' | 'web'): Outcome[] {
  const undo = target === 'app' ? rollBackApp : rollBackWeb
  const [earlier, last] = [model.records.at(-2), model.records.at(-1)]
  const followsFailure = earlier?.hasFailed || earlier?.wasInterrupted
  if (last === undefined || isEffective(last) || !followsFailure) return undo(model)
  const together = { ...structuredClone(model), hasAttempt: false }
  if (target === 'app') together.records.pop()
  return eitherOf([undo(model), undo(together)])
}

function rollBackApp(model: Model): Outcome[] {
  const record = model.records.at(-1)
  const isFirst = record === undefined || record.before.services.web === undefined
  if (isFirst) return [{ model, codes: [1], kept: Object.keys(model.app.services) }]
  if (model.serial - record.serial >= keptCount - 1 || needsDroppedVersion(model, record)) return []
  if (needsDeletedVersion(model, record))
    return [{ model, codes: [1], kept: Object.keys(model.app.services), says: /no longer kept/ }]
  model.records.pop()
  model.serial += 1
  model.hasAttempt = false
  const former = structuredClone(model.app)
  if (!isEffective(record)) {
    const kept = Object.keys(former.services).filter(name => !record.outdated.includes(name))
    return [{ model, codes: [0], kept, says: /nothing/ }]
  }
  revert(model.app, record)
  const kept = hasSameDatabase(former, model.app) ? ['db'] : []
  return [{ model, codes: [0], kept }]
}

function needsDroppedVersion({ app }: Model, { before }: DeployRecord): boolean {
  return Object.entries(before.services).some(([name, service]) => {
    const count = app.services[name]?.versions.length ?? 0
    return count - lastServedPositionOf(service) >= keptCount
  })
}

/** Whether the deploy gave a service a new version, and that service has since been pruned. */
function needsDeletedVersion({ app }: Model, { before, after }: DeployRecord): boolean {
  return Object.entries(before.services).some(([name, former]) => {
    const [deployed, now] = [after.services[name], app.services[name]]
    if (deployed === undefined || now === undefined) return false
    return deployed.versions.length !== former.versions.length && now.returns !== former.returns
  })
}

function revert(app: App, { before, after }: Pick<DeployRecord, 'before' | 'after'>): void {
  for (const name of new Set([...Object.keys(before.services), ...Object.keys(after.services)])) {
    const [former, deployed, now] = [before, after, app].map(one => one.services[name])
    if (former === undefined) delete app.services[name]
    else if (deployed === undefined) app.services[name] ??= withoutHistory(former)
    else if (now !== undefined && former.versions.length !== deployed.versions.length) {
      switchTo(app, now, lastServedPositionOf(former))
    }
  }
  // Settings go back, except for those that have been changed since.
  for (const key of ['config', 'host', 'port'] as const) {
    if (app[key] === after[key]) app[key] = before[key]
  }
  if (before.files !== after.files) app.files = before.files
  app.job = before.job
}

function withoutHistory(service: Service): Service {
  const version = { ...versionOf(service, servingPositionOf(service)), previous: undefined }
  const { secret, isStopped, returns = 0 } = service
  return { versions: [version], current: 0, secret, isStopped, returns: returns + 1 }
}

function rollBackWeb(model: Model): Outcome[] {
  const { app } = model
  const web = serviceOf(app, 'web')
  if (model.hasAttempt) {
    model.hasAttempt = false
    return [{ model, codes: [0], kept: Object.keys(app.services), says: /nothing/ }]
  }
  if (web.canary === undefined && versionOf(web).isRestored) return []
  const target = web.canary === undefined ? versionOf(web).previous : web.current
  if (target === undefined) return [{ model, codes: [1], kept: Object.keys(app.services) }]
  // Beyond the newest versions, fnd keeps only the target of the first rollback after a deploy.
  const isFirstRollback = web.current === web.versions.length - 1 || web.canary !== undefined
  if (!isFirstRollback && web.versions.length - target >= keptCount) return []
  const failed = web.canary === undefined ? findFailedChangeOfWeb(model) : undefined
  if (failed !== undefined) {
    failed.hasFailed = true
    failed.isReplaced = target !== lastServedPositionOf(serviceOf(failed.before, 'web'))
    // Only some of the merged deploys may have changed `web`.
    if (failed.isReplaced && failed.isMerged) return []
  }
  switchTo(app, web, target)
  app.files = versionOf(web).files
  return [{ model, codes: [0], kept: ['db'] }]
}

/** The last deploy that has changed anything, if it has failed and has given `web` a version. */
function findFailedChangeOfWeb({ records }: Model): DeployRecord | undefined {
  const last = records.findLast(isEffective)
  if (last === undefined || !(last.hasFailed || last.wasInterrupted)) return undefined
  const [former, deployed] = [last.before, last.after].map(app => app.services.web?.versions.length)
  return former !== undefined && former !== deployed ? last : undefined
}

export function promote(model: Model): Outcome[] {
  const web = serviceOf(model.app, 'web')
  if (web.canary === undefined) return []
  switchTo(model.app, web, web.canary)
  return [{ model, codes: [0], kept: ['db'] }]
}
