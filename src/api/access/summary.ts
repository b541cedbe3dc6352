/** Describes a command for the audit log: names of objects and keys, and never a value. */
import { type Command, stepsIn } from '../../store/state/commands.ts'
import { patchedApp } from '../../store/state/kinds/apps.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import { patchedTrigger } from '../../store/state/kinds/triggers.ts'
import type { Reads } from '../../store/state/state.ts'
import { differences } from '../projects/compare.ts'
import type { Target } from './scope.ts'

export interface Description extends Target {
  readonly summary: string
}

export const noDescription: Description = { app: '', object: '', summary: '' }

export function describeCommand(state: Reads, command: Command): Description {
  const steps = describeSteps(state, command)
  const [first = noDescription] = steps
  if (steps.length < 2) return first
  const objects = new Set(steps.map(({ object }) => object).filter(object => object !== ''))
  const [object = ''] = objects.size === 1 ? objects : []
  const changed = steps.filter(({ summary }) => summary !== '')
  const summary = changed.map(step => `${step.object || 'app'}: ${step.summary}`).join('; ')
  return { app: first.app, object, summary }
}

/** One description for each step. `app` is `''` for a step that concerns no existing app. */
export function describeSteps(state: Reads, command: Command): Description[] {
  // A step may refer to what an earlier step of the batch creates.
  const created = new Map<string, string>()
  const appIdsOfCreated = new Map<string, string>()
  const names: Names = {
    app: (id = '') => state.app(id)?.name ?? created.get(id) ?? '',
    fn: (id = '') => state.fn(id)?.name ?? created.get(id) ?? '',
    appOfFn: id => names.app(state.fn(id ?? '')?.appId ?? appIdsOfCreated.get(id ?? '')),
  }
  return stepsIn(command).map(step => {
    if (step.type === 'app.create') created.set(step.app.id, step.app.name)
    if (step.type === 'fn.create') {
      created.set(step.fn.id, step.fn.name)
      appIdsOfCreated.set(step.fn.id, step.fn.appId)
    }
    return describeObject(state, names, step) ?? describeOther(state, names, step)
  })
}

type Names = Readonly<Record<'app' | 'fn' | 'appOfFn', (id: string | undefined) => string>>

function describeObject(state: Reads, names: Names, step: Command): Description | undefined {
  const ofFn = (id: string, summary: string) => {
    return { app: names.appOfFn(id), object: names.fn(id), summary }
  }
  const ofTrigger = (trigger: { appId: string; fnId: string } | undefined, summary: string) => {
    return { app: names.app(trigger?.appId), object: names.fn(trigger?.fnId), summary }
  }
  switch (step.type) {
    case 'app.create':
      return { app: step.app.name, object: '', summary: createdWith(step.app) }
    case 'app.update': {
      const old = state.app(step.id)
      const summary = old ? changesOf(old, patchedApp(old, step.patch)) : ''
      return { app: old?.name ?? names.app(step.id), object: '', summary }
    }
    case 'app.delete':
      return { app: names.app(step.id), object: '', summary: 'deleted' }
    case 'fn.create':
      return { app: names.app(step.fn.appId), object: step.fn.name, summary: createdWith(step.fn) }
    case 'fn.update':
    case 'fn.deploy': {
      const old = state.fn(step.id)
      return ofFn(step.id, old ? changesOf(old, patchedFn(old, step.patch)) : '')
    }
    case 'fn.traffic':
      return ofFn(step.id, step.shares.map(one => `v${one.version} ${one.percent}%`).join(', '))
    case 'fn.restart':
      return ofFn(step.id, step.stopsFirst ? 'stopped first' : '')
    case 'fn.delete':
      return ofFn(step.id, 'deleted')
    case 'trigger.create':
      return ofTrigger(step.trigger, `trigger ${step.trigger.source} created`)
    case 'trigger.update': {
      const old = state.trigger(step.id)
      const changes = old ? changesOf(old, patchedTrigger(old, step.patch)) : ''
      const fn = step.patch.fnId && step.patch.fnId !== old?.fnId ? 'target changed' : ''
      const text = [changes, fn].filter(Boolean).join(', ')
      return ofTrigger(old, text && `trigger ${old?.source}: ${text}`)
    }
    case 'trigger.delete': {
      const old = state.trigger(step.id)
      return ofTrigger(old, `trigger ${old?.source} deleted`)
    }
    default:
      return undefined
  }
}

function describeOther(state: Reads, names: Names, step: Command): Description {
  switch (step.type) {
    case 'secrets.update':
    case 'secrets.prepare': {
      const set = Object.keys(step.set).map(name => `${name} set`)
      const summary = [...set, ...step.unset.map(name => `${name} removed`)].join(', ')
      const object = step.type === 'secrets.prepare' ? step.name : names.fn(step.fnId)
      return { app: names.app(step.appId), object, summary }
    }
    case 'files.set':
      return { app: names.app(step.appId), object: '', summary: 'mounted files changed' }
    case 'registry.set':
      return { app: names.app(step.login.appId), object: step.login.host, summary: '' }
    case 'registry.delete':
      return { app: names.app(step.appId), object: step.host, summary: '' }
    case 'redis.enable':
    case 'redis.rotate':
    case 'redis.flush':
    case 'redis.disable':
    case 'redis.suspend':
      return { app: names.app(step.appId), object: '', summary: step.type.replace('.', ' ') }
    case 'bundle.upload':
      return { app: step.app, object: step.hash, summary: '' }
    case 'token.create': {
      const { app, name, role, hosts, expiresMs } = step.token
      const until = expiresMs === 0 ? '' : `, expires ${new Date(expiresMs).toISOString()}`
      return {
        app,
        object: name,
        summary: `role ${role}${until}${hosts ? `, hosts ${hosts.join(' ')}` : ''}`,
      }
    }
    case 'token.delete': {
      const app = state.tokens().find(({ name }) => name === step.name)?.app ?? ''
      return { app, object: step.name, summary: '' }
    }
    case 'token.revoke': {
      const token = state.tokens().find(({ name }) => name === step.name)
      const names = token
        ? state
            .createdTokens()(token.id)
            .map(({ name }) => name)
        : []
      const summary =
        names.length === 0 ? '' : `${step.keepsCreated ? 'kept' : 'with'} ${names.join(', ')}`
      return { app: token?.app ?? '', object: step.name, summary }
    }
    default:
      return { ...noDescription, ...describeCredential(step) }
  }
}

function describeCredential(step: Command): Partial<Description> {
  switch (step.type) {
    case 'admin-token.rotate': {
      const grace = step.graceMs === 0 ? 'no grace period' : `grace period ${step.graceMs / 1000} s`
      return { summary: `${grace}, all join tokens revoked` }
    }
    case 'secrets-key.rotate':
      return { summary: `generation ${step.generation}` }
    case 'offsite.enable':
      return { summary: `${step.settings.url} at ${step.settings.endpoint || 'Amazon S3'}` }
    case 'join-token.create':
      return { object: step.id, summary: `expires ${new Date(step.expiresMs).toISOString()}` }
    case 'join-token.delete':
      return { object: step.id }
    case 'join-tokens.delete':
      return { summary: 'all join tokens' }
    default:
      return {}
  }
}

type Stored = Parameters<typeof differences>[0]

function createdWith({ config = {}, annotations = {} }: Stored): string {
  return ['created', ...differences({}, { config, annotations })].join(', ')
}

function changesOf(old: Stored, changed: Stored): string {
  if (old.syslogUrl === changed.syslogUrl) return differences(old, changed).join(', ')
  const lines = differences({ ...old, syslogUrl: '' }, { ...changed, syslogUrl: '' })
  return [...lines, 'syslog_url changed'].join(', ')
}
