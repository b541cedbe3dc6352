/** The results that the manual allows for each action. */
import type { Action, SingleAction } from '../actions.ts'
import type { Target } from '../steps.ts'
import { deploy, promote, rollBack, store } from './deploys.ts'
import {
  eitherOf,
  hasFailedRollout,
  type Model,
  type Outcome,
  runningNamesOf,
  serviceOf,
  setIsStopped,
  versionOf,
} from './state.ts'

/** The list is empty if the action makes no sense now, or if the manual leaves its result open. */
export function outcomesOf(model: Model, action: Action): Outcome[] {
  if (model.oldNodes > 0 && !isSafeBeforeUpgrade(action)) return []
  if (action.kind !== 'pair') return apply(structuredClone(model), action)
  // Two commands at once have the effect of one after the other, in either order.
  const [first, second] = action.actions
  const forwards = inOrder(model, first, second)
  const backwards = inOrder(model, second, first)
  if (forwards.length === 0 || backwards.length === 0 || hasFailedRollout(model.app)) return []
  const both = [...forwards, ...backwards.map(one => ({ ...one, codes: one.codes.toReversed() }))]
  // A deploy that is overtaken by the rollback of a service exits with 1.
  const canOvertake = second.kind === 'rollback' && second.target === 'web'
  const overtaken = canOvertake ? forwards.map(one => ({ ...one, codes: [1, 0] })) : []
  // A deploy that is still building counts as a failed one, so a rollback then changes nothing.
  const alone = second.kind === 'rollback' ? outcomesOf(model, first) : []
  return [...both, ...overtaken, ...alone.map(one => ({ ...one, codes: [...one.codes, 0] }))]
}

function inOrder(model: Model, first: SingleAction, second: SingleAction): Outcome[] {
  const all = outcomesOf(model, first).map(earlier =>
    outcomesOf(earlier.model, second).map(later => ({
      model: later.model,
      codes: [...earlier.codes, ...later.codes],
      jobs: [...(earlier.jobs ?? []), ...(later.jobs ?? [])],
      kept: (earlier.kept ?? []).filter(name => later.kept?.includes(name)),
    })),
  )
  return eitherOf(all)
}

/** The former release has known faults in the other actions. */
function isSafeBeforeUpgrade(action: Action): boolean {
  if (action.kind === 'deploy') {
    return (action.flaw ?? action.interrupt) === undefined && action.flag !== '--traffic=50%'
  }
  return !['rollback', 'pair', 'drain', 'replace', 'lose', 'restore'].includes(action.kind)
}

function apply(model: Model, action: SingleAction): Outcome[] {
  switch (action.kind) {
    case 'deploy':
      return deploy(model, action)
    case 'rollback':
      return rollBack(model, action.target)
    case 'promote':
      return promote(model)
    case 'config':
    case 'secret':
      return setValue(model, action.kind, action.target, action.number)
    case 'restart':
      return restart(model, action.target)
    case 'stop':
    case 'start':
      return setStopped(model, action.target, action.kind === 'stop')
    case 'kill':
      return kill(model, action.target)
    case 'backup':
    case 'restore':
    case 'snapshot':
    case 'restore-snapshot':
      return saveOrRestore(model, action.kind)
    default:
      return changeNodes(model, action)
  }
}

function namesOf({ app }: Model, target: Target): string[] {
  return target === 'app' ? Object.keys(app.services) : [target]
}

function othersOf({ app }: Model, names: readonly string[]): string[] {
  return Object.keys(app.services).filter(name => !names.includes(name))
}

/** The change is stored even if its rollout fails, because the stored code is broken. */
function setValue(model: Model, key: 'config' | 'secret', target: Target, value: number) {
  const web = serviceOf(model.app, 'web')
  if (target === 'app') model.app[key] = value
  else if (key === 'secret') web.secret = value
  else for (const at of [web.current, web.canary ?? web.current]) versionOf(web, at).config = value
  const kept = othersOf(model, namesOf(model, target))
  return [{ model, codes: [hasFailedRollout(model.app) ? 1 : 0], kept }]
}

function restart(model: Model, target: Target): Outcome[] {
  const names = namesOf(model, target)
  const running = names.filter(name => runningNamesOf(model.app).includes(name))
  if (running.length === 0) return []
  const fails = running.some(name => serviceOf(model.app, name).fallback !== undefined)
  const kept = othersOf(model, names)
  return [{ model, codes: [fails ? 1 : 0], kept, replaced: fails ? [] : running }]
}

function setStopped(model: Model, target: Target, isStopped: boolean): Outcome[] {
  const names = namesOf(model, target)
  const services = names.map(name => serviceOf(model.app, name))
  if (services.every(one => one.isStopped === isStopped)) return []
  if (services.some(one => one.fallback !== undefined)) return []
  for (const service of services) setIsStopped(service, isStopped)
  return [{ model, codes: [0], kept: othersOf(model, names) }]
}

function kill(model: Model, name: string): Outcome[] {
  if (serviceOf(model.app, name).isStopped || model.killed.includes(name)) return []
  model.killed.push(name)
  return [{ model, codes: [], replaced: [name], kept: othersOf(model, [name]) }]
}

function saveOrRestore(model: Model, kind: 'backup' | 'restore' | 'snapshot' | 'restore-snapshot') {
  const { app, data, backup, snapshot } = model
  const untouched: Outcome = { model, codes: [0], kept: Object.keys(app.services) }
  if (kind === 'snapshot') {
    model.snapshot = [...data.rows]
    return [untouched]
  }
  if (kind === 'restore-snapshot') {
    if (snapshot === undefined) return []
    data.rows = [...snapshot]
    return [{ model, codes: [0], kept: othersOf(model, ['db']) }]
  }
  if (kind === 'backup') {
    if (hasFailedRollout(app)) return []
    model.backup = structuredClone({ app, data })
    return [untouched]
  }
  if (backup === undefined) return []
  Object.assign(model, structuredClone(backup), { records: [], hasAttempt: false })
  // A secret that the backup has keeps its present value, and one that it lacks is deleted.
  model.app.secret &&= app.secret
  // A service that still exists keeps its own earlier versions.
  for (const [name, saved] of Object.entries(model.app.services)) {
    store(app, name, versionOf(saved))
    const secret = saved.secret && (serviceOf(app, name).secret || saved.secret)
    const restored = { ...serviceOf(app, name), secret, canary: undefined }
    versionOf(restored).isRestored = true
    setIsStopped(restored, saved.isStopped)
    model.app.services[name] = restored
  }
  return [{ model, codes: [0] }]
}

function changeNodes(model: Model, action: SingleAction): Outcome[] {
  const { drained } = model
  switch (action.kind) {
    case 'crash':
      // Containers outlast a crash of fnd, and processes do not.
      return [{ model, codes: [], kept: model.workload === 'compose' ? ['db'] : [] }]
    case 'upgrade':
      if (model.oldNodes === 0) return []
      model.oldNodes -= 1
      return [{ model, codes: [] }]
    case 'drain':
      // The volumes of a single server cannot move, and the operator undrains it at once.
      if (model.nodes === 1) return [{ model, codes: [0] }]
      if (drained !== undefined) return []
      model.drained = action.node
      return [{ model, codes: [0] }]
    case 'undrain':
      model.drained = undefined
      return drained === undefined ? [] : [{ model, codes: [0], kept: ['db'] }]
    case 'move': {
      const home = { service: action.target, node: action.node }
      return action.node === drained ? [] : [{ model, codes: [0], home }]
    }
    case 'replace':
    case 'lose':
      if (drained !== undefined && drained !== action.node) return []
      model.drained = undefined
      return [{ model, codes: [0] }]
    default:
      throw new Error(`the model has no rule for ${action.kind}`)
  }
}
