/**
 * What every route requires. A route that is not listed here is refused. `HEAD` uses the row of
 * `GET` unless it has its own.
 */
import type { Role } from '../../model/access.ts'
import type { RouteKey } from '../../wire/routes.ts'
import { startedSummary } from './recorded-work.ts'
import {
  allApps,
  inBody,
  inPath,
  inQuery,
  limitedByHandler,
  namedByChange,
  noApp,
  type Scope,
} from './scope.ts'

/**
 * `anyone` and `caller` need no token; the gateway checks a call's key or token itself. `token` is
 * a token of any role.
 */
export type Need = Role | 'token' | 'anyone' | 'caller'

export interface Rule {
  readonly need: Need
  /** How the apps that the request concerns are found. */
  readonly scope: Scope
  /** The action in the audit log. */
  readonly action?: string
  /** The action instead, for a project with `is_single`. */
  readonly singleAction?: string
  /** The summary of a record that gets a log entry of its own, before the route runs. */
  readonly firstRecord?: string
  /** A call's signed URL replaces the token. */
  readonly acceptsSignature?: true
  /** The route is for monitoring, and `scrapers.ts` says who gets it without the usual check. */
  readonly isMonitoring?: true
}

export type AccessTable = Readonly<Record<string, Rule>>

const anyone: Rule = { need: 'anyone', scope: noApp }
const caller: Rule = { need: 'caller', scope: noApp }
const needs =
  (need: Need) =>
  (scope: Scope, action?: string): Rule => ({ need, scope, ...(action && { action }) })
const read = needs('read')
const deploy = needs('deploy')
const admin = (action?: string) => needs('admin')(allApps, action)
const first = (rule: Rule): Rule => ({ ...rule, firstRecord: '' })
/** For long work, whose handler also records a success. */
const started = (rule: Rule): Rule => ({ ...rule, firstRecord: startedSummary })
const signed = (rule: Rule): Rule => ({ ...rule, acceptsSignature: true })
const monitoring: Rule = { ...read(allApps), isMonitoring: true }

const app = inPath('app_id', 'app')
const appName = inPath('app', 'name')
const fn = inPath('fn_id', 'fn')
const trigger = inPath('trigger_id', 'trigger')
const call = inPath('call_id', 'call')
const appQuery = inQuery('app_id', 'app')
const fnQuery = inQuery('fn_id', 'fn')
const target = inQuery('to', 'fn')
const someFns = [...fnQuery, ...limitedByHandler]

/** The documentation pages and the calls, which are not defined in `wire/`. */
const otherRules: AccessTable = {
  'GET /fnd/openapi.json': anyone,
  'GET /fnd/docs': anyone,
  'GET /fnd/docs/start.js': anyone,
  'GET /fnd/docs/swagger-ui-bundle.js': anyone,
  'GET /fnd/docs/swagger-ui.css': anyone,

  'POST /invoke/:fn_id': caller,
  'ALL /t/:app': caller,
  'ALL /t/:app/*': caller,
  'ALL /r/:app': caller,
  'ALL /r/:app/*': caller,
}

const adminRules: Readonly<Record<RouteKey, Rule>> = {
  'GET /': anyone,
  'GET /healthz': anyone,
  'GET /readyz': anyone,
  'GET /version': anyone,
  'GET /metrics': monitoring,
  'GET /stats': monitoring,
  'POST /invoke/:fn_id/batch': caller,

  // Fn's API v2.
  'GET /v2/apps': read([...inQuery('name', 'name'), ...limitedByHandler]),
  'POST /v2/apps': deploy(inBody('name', 'name'), 'app.create'),
  'GET /v2/apps/:app_id': read(app),
  'PUT /v2/apps/:app_id': deploy(app, 'app.update'),
  'DELETE /v2/apps/:app_id': deploy(app, 'app.delete'),
  'GET /v2/fns': read(appQuery),
  'POST /v2/fns': deploy(inBody('app_id', 'app'), 'fn.create'),
  'GET /v2/fns/:fn_id': read(fn),
  'PUT /v2/fns/:fn_id': deploy(fn, 'fn.update'),
  'DELETE /v2/fns/:fn_id': deploy(fn, 'fn.delete'),
  'GET /v2/triggers': read([...appQuery, ...fnQuery]),
  'POST /v2/triggers': deploy(
    [...inBody('app_id', 'app'), ...inBody('fn_id', 'fn')],
    'trigger.create',
  ),
  'GET /v2/triggers/:trigger_id': read(trigger),
  'PUT /v2/triggers/:trigger_id': deploy([...trigger, ...inBody('fn_id', 'fn')], 'trigger.update'),
  'DELETE /v2/triggers/:trigger_id': deploy(trigger, 'trigger.delete'),
  'GET /v2/runner/apps/:app_id/triggerBySource/:type/*': read(app),
  'GET /v2/fns/:fn_id/calls': read(fn),
  'GET /v2/fns/:fn_id/calls/:call_id': read(fn),
  'GET /v2/fns/:fn_id/calls/:call_id/log': read(fn),

  // Deploys.
  'POST /fnd/v1/deploys': deploy(inBody('app', 'name'), 'fn.deploy'),
  'POST /fnd/v1/projects': {
    ...deploy(inBody('name', 'name'), 'app.deploy'),
    singleAction: 'fn.deploy',
  },
  'POST /fnd/v1/deploys/release': started(deploy(inBody('app', 'name'), 'fn.release')),
  'POST /fnd/v1/projects/release': {
    ...started(deploy(inBody('name', 'name'), 'app.release')),
    singleAction: 'fn.release',
  },
  'POST /fnd/v1/deploy-locks/:app': deploy(appName),
  'PUT /fnd/v1/deploy-locks/:app/:id': deploy(appName),
  'DELETE /fnd/v1/deploy-locks/:app/:id': deploy(appName),
  'POST /fnd/v1/deploy-attempts/:app': deploy(appName),
  'DELETE /fnd/v1/deploy-attempts/:app/:id': deploy(appName),
  'DELETE /fnd/v1/fns/:fn_id/deploy-attempt': deploy(fn),
  'DELETE /fnd/v1/releases/:app': first(deploy(appName, 'app.abort-release')),
  'POST /fnd/v1/trials': first(deploy(inQuery('app', 'name'), 'fn.trial')),
  'PUT /fnd/v1/bundles/:hash': deploy(limitedByHandler, 'bundle.upload'),
  'GET /fnd/v1/bundles/:hash': deploy(limitedByHandler),
  'HEAD /fnd/v1/bundles/:hash': deploy(limitedByHandler),
  'GET /fnd/v1/bundles/:hash/archive': deploy(limitedByHandler),
  'GET /fnd/v1/trees': deploy(noApp),
  'GET /fnd/v1/platforms': read(noApp),
  'POST /fnd/v1/trees/:hash': deploy(limitedByHandler, 'bundle.upload'),
  'GET /fnd/v1/images': read(allApps),
  'POST /fnd/v1/images/prepare': first(deploy(inBody('app_id', 'app'), 'image.pull')),

  // Functions and apps.
  'GET /fnd/v1/fns': read([...appQuery, ...limitedByHandler]),
  'GET /fnd/v1/fns/search': read(limitedByHandler),
  'GET /fnd/v1/fns/:fn_id': read(fn),
  'GET /fnd/v1/endpoints/:app/:fn': needs('invoke')(appName),
  'POST /fnd/v1/fns/:fn_id/test': deploy(fn),
  'POST /fnd/v1/fns/:fn_id/exec': deploy(fn, 'fn.exec'),
  'POST /fnd/v1/fns/:fn_id/enter': deploy(fn, 'fn.exec'),
  'POST /fnd/v1/fns/:fn_id/exec/:exec_id/input': deploy(fn),
  'GET /fnd/v1/apps/:app_id/deploys': read(app),
  'POST /fnd/v1/apps/:app_id/rollback': deploy(app, 'app.rollback'),
  'GET /fnd/v1/fns/:fn_id/versions': read(fn),
  'PUT /fnd/v1/fns/:fn_id/traffic': deploy(fn, 'fn.traffic'),
  'GET /fnd/v1/fns/:fn_id/rollouts': read(fn),
  'GET /fnd/v1/apps/:app_id/network': read(app),
  'GET /fnd/v1/apps/:app_id/rollouts': read(app),
  'POST /fnd/v1/fns/:fn_id/restart': deploy(fn, 'fn.restart'),
  'POST /fnd/v1/fns/:fn_id/stop': deploy(fn, 'fn.stop'),
  'POST /fnd/v1/fns/:fn_id/start': deploy(fn, 'fn.start'),
  'GET /fnd/v1/services': read(limitedByHandler),
  'GET /fnd/v1/service-usage': read(limitedByHandler),
  'GET /fnd/v1/starts': read(limitedByHandler),
  'GET /fnd/v1/discards': read(limitedByHandler),
  'GET /fnd/v1/fns/:fn_id/route': read(fn),
  'GET /fnd/v1/fns/:fn_id/logs': read(fn),
  'GET /fnd/v1/calls/:call_id/log': read(limitedByHandler),
  'GET /fnd/v1/logs': read([...appQuery, ...fnQuery, ...limitedByHandler]),
  'GET /fnd/v1/history': read([...appQuery, ...someFns]),
  'GET /fnd/v1/top': read([...appQuery, ...limitedByHandler]),
  'GET /fnd/v1/quota-use': read(limitedByHandler),
  'GET /fnd/v1/fns/:fn_id/secrets': read(fn),
  'PUT /fnd/v1/fns/:fn_id/secrets': deploy(fn, 'secrets.update'),
  'GET /fnd/v1/apps/:app_id/secrets': read(app),
  'PUT /fnd/v1/apps/:app_id/secrets': deploy(app, 'secrets.update'),
  'GET /fnd/v1/apps/:app_id/pending-secrets': read(app),
  'PUT /fnd/v1/apps/:app_id/pending-secrets/:name': deploy(app, 'secrets.update'),
  'GET /fnd/v1/redis': read(limitedByHandler),
  'GET /fnd/v1/apps/:app_id/redis': read(app),
  'PUT /fnd/v1/apps/:app_id/redis': deploy(app, 'redis.enable'),
  'DELETE /fnd/v1/apps/:app_id/redis': deploy(app, 'redis.disable'),
  'GET /fnd/v1/apps/:app_id/redis/url': deploy(app),
  'POST /fnd/v1/apps/:app_id/redis/commands': deploy(app, 'redis.commands'),
  'POST /fnd/v1/apps/:app_id/redis/flush': deploy(app, 'redis.flush'),
  'POST /fnd/v1/apps/:app_id/redis/rotate': deploy(app, 'redis.rotate'),
  'GET /fnd/v1/apps/:app_id/registries': read(app),
  'GET /fnd/v1/apps/:app_id/registries/:host': read(app),
  'PUT /fnd/v1/apps/:app_id/registries/:host': deploy(app, 'registry.set'),
  'DELETE /fnd/v1/apps/:app_id/registries/:host': deploy(app, 'registry.delete'),

  // Volumes.
  'GET /fnd/v1/volumes': read(limitedByHandler),
  'PUT /fnd/v1/volumes/:app/:fn': admin('volume.replace'),
  'DELETE /fnd/v1/volumes/:app/:fn': deploy(appName, 'volume.delete'),
  'GET /fnd/v1/volumes/:app/:fn/snapshots': read(appName),
  'POST /fnd/v1/volumes/:app/:fn/snapshots': deploy(appName, 'volume.snapshot'),
  'DELETE /fnd/v1/volumes/:app/:fn/snapshots/:number': deploy(appName, 'volume.delete-snapshot'),
  'POST /fnd/v1/volumes/:app/:fn/restore': deploy(appName, 'volume.restore'),
  'POST /fnd/v1/volumes/:app/:fn/acknowledge': admin('volume.acknowledge'),
  'POST /fnd/v1/volumes/:app/:fn/merge': deploy(appName, 'volume.merge'),
  'POST /fnd/v1/volumes/:app/:fn/replace': admin('volume.replace-member'),
  'POST /fnd/v1/volumes/:app/:fn/move': admin('volume.move'),
  'GET /fnd/v1/volumes/:app/:fn/files': deploy(appName, 'volume.download'),
  'PUT /fnd/v1/volumes/:app/:fn/files': deploy(appName, 'volume.upload'),

  // Queued calls.
  'GET /fnd/v1/calls': read(someFns),
  'GET /fnd/v1/calls/:call_id': signed(read(call)),
  'GET /fnd/v1/calls/:call_id/request': deploy(call),
  'GET /fnd/v1/calls/:call_id/response': signed(deploy(call)),
  'DELETE /fnd/v1/calls/:call_id': signed(deploy(call, 'calls.cancel')),
  'POST /fnd/v1/calls/:call_id/redrive': signed(deploy([...call, ...target], 'calls.redrive')),
  'GET /fnd/v1/calls/:call_id/preview': deploy(call),
  'POST /fnd/v1/calls/:call_id/replay': deploy([...call, ...target], 'calls.redrive'),
  'POST /fnd/v1/calls/:call_id/drop': deploy(call, 'calls.drop'),
  'GET /fnd/v1/queues': read(limitedByHandler),
  'GET /fnd/v1/matching-calls': deploy(someFns),
  'POST /fnd/v1/matching-calls/cancel': deploy(someFns, 'calls.cancel'),
  'POST /fnd/v1/matching-calls/redrive': deploy([...someFns, ...target], 'calls.redrive'),
  'POST /fnd/v1/matching-calls/drop': deploy(someFns, 'calls.drop'),
  'POST /fnd/v1/failed-calls/redrive': deploy(someFns, 'calls.redrive'),
  'POST /fnd/v1/failed-calls/drop': deploy(someFns, 'calls.drop'),
  'POST /fnd/v1/queue/resume': admin('queue.resume'),
  'GET /fnd/v1/schedules': read(someFns),
  'POST /fnd/v1/fns/:fn_id/schedules/:name/run': deploy(fn, 'schedule.run'),
  'POST /fnd/v1/fns/:fn_id/schedules/:name/pause': deploy(fn, 'schedule.pause'),
  'POST /fnd/v1/fns/:fn_id/schedules/:name/resume': deploy(fn, 'schedule.resume'),
  'DELETE /fnd/v1/fns/:fn_id/schedules/:name': deploy(fn, 'schedule.delete'),

  // Access.
  'GET /fnd/v1/whoami': { need: 'token', scope: noApp },
  'GET /fnd/v1/tokens': admin(),
  'POST /fnd/v1/tokens': admin('token.create'),
  'DELETE /fnd/v1/tokens/:name': admin('token.revoke'),
  'GET /fnd/v1/audit': admin(),
  'POST /fnd/v1/sessions/links': first(read(noApp, 'session.create')),
  'POST /fnd/v1/sessions': anyone,
  'POST /fnd/v1/rotate/admin-token': admin('admin-token.rotate'),
  'POST /fnd/v1/rotate/secrets-key': admin('secrets-key.rotate'),

  // Off-site backups.
  'GET /fnd/v1/offsite': read(allApps),
  'PUT /fnd/v1/offsite': started(admin('offsite.enable')),
  'DELETE /fnd/v1/offsite': admin('offsite.disable'),
  'POST /fnd/v1/offsite/run': started(admin('offsite.run')),
  'POST /fnd/v1/offsite/verify': started(admin('offsite.verify')),
  'POST /fnd/v1/offsite/release': started(admin('offsite.release')),

  // The webhook.
  'GET /fnd/v1/webhook': admin(),
  'PUT /fnd/v1/webhook': admin('webhook.set'),
  'DELETE /fnd/v1/webhook': admin('webhook.delete'),
  'POST /fnd/v1/webhook/test': first(admin('webhook.test')),

  // The cluster.
  'GET /fnd/v1/status': read(limitedByHandler),
  'GET /fnd/v1/doctor': read(allApps),
  'GET /fnd/v1/scale': read(noApp),
  'GET /fnd/v1/usage': read(limitedByHandler),
  'GET /fnd/v1/memory-use': read(limitedByHandler),
  'GET /fnd/v1/nodes': read(noApp),
  'GET /fnd/v1/nodes/:node_id': read(noApp),
  'GET /fnd/v1/nodes/pending': admin(),
  'POST /fnd/v1/nodes/approve': first(admin('node.approve')),
  'POST /fnd/v1/nodes/transfer': first(admin('node.transfer')),
  'DELETE /fnd/v1/nodes/:node_id': admin('node.remove'),
  'POST /fnd/v1/nodes/:node_id/drain': admin('node.drain'),
  'POST /fnd/v1/nodes/:node_id/undrain': admin('node.undrain'),
  'POST /fnd/v1/nodes/:node_id/promote': first(admin('node.promote')),
  'POST /fnd/v1/nodes/:node_id/demote': first(admin('node.demote')),
  'POST /fnd/v1/leave': admin('node.leave'),
  'POST /fnd/v1/token': admin('join-token.create'),
  'GET /fnd/v1/join-tokens': admin(),
  'DELETE /fnd/v1/join-tokens': admin('join-token.revoke'),
  'DELETE /fnd/v1/join-tokens/:id': admin('join-token.revoke'),
  'POST /fnd/v1/backup/saved': admin('backup.saved'),
  'GET /fnd/v1/backup': started(admin('backup.download')),
  'GET /fnd/v1/certificates': read(allApps),
  'POST /fnd/v1/fns/:fn_id/certificates': deploy(fn),
  'POST /fnd/v1/certificates/:name/renew': admin('certificate.renew'),
  'POST /fnd/v1/cluster/note': admin('cluster.note'),

  // API v1.
  'GET /v1/apps': read(limitedByHandler),
  'POST /v1/apps': deploy(namedByChange, 'app.create'),
  'GET /v1/apps/:app': read(appName),
  'PATCH /v1/apps/:app': deploy(appName, 'app.update'),
  'DELETE /v1/apps/:app': deploy(appName, 'app.delete'),
  'GET /v1/routes': read(limitedByHandler),
  'GET /v1/apps/:app/routes': read(appName),
  'POST /v1/apps/:app/routes': deploy(appName, 'route.create'),
  'GET /v1/apps/:app/routes/*': read(appName),
  'PUT /v1/apps/:app/routes/*': deploy(appName, 'route.set'),
  'PATCH /v1/apps/:app/routes/*': deploy(appName, 'route.update'),
  'DELETE /v1/apps/:app/routes/*': deploy(appName, 'route.delete'),
  'GET /v1/apps/:app/calls': read(appName),
  'GET /v1/apps/:app/calls/:call': read(appName),
  'GET /v1/apps/:app/calls/:call/log': read(appName),
  // A task has the config of any app. Working on calls is not audited, here as on fnd's nodes.
  'GET /tasks': deploy(allApps),
  'DELETE /tasks': deploy(allApps),

  // fnlb.
  'GET /1/lb/nodes': read(noApp),
  'PUT /1/lb/nodes': admin('node.undrain'),
  'DELETE /1/lb/nodes': admin('node.drain'),
  'GET /1/lb/stats': read(allApps),
  'GET /1/lb/dash': read(allApps),
}

export const accessTable: AccessTable = { ...otherRules, ...adminRules }

export function ruleOf(table: AccessTable, method: string, route: string): Rule | undefined {
  const ofGet = method === 'HEAD' ? table[`GET ${route}`] : undefined
  return table[`${method} ${route}`] ?? ofGet ?? table[`ALL ${route}`]
}

export function isOpen(rule: Rule | undefined): boolean {
  return rule?.need === 'anyone' || rule?.need === 'caller'
}
