/** The results that the manual allows for each action. */
import type { Action, SingleAction } from '../actions.ts'
import type { Target } from '../steps.ts'
import {
  deploy,
  isSaved,
  rollBackApp,
  rollBackTo,
  rollBackWeb,
  save,
  store,
  switchWeb,
} from './releases.ts'
import {
  failsToStart,
  type Model,
  namesOf,
  type Outcome,
  runningNamesOf,
  serviceOf,
  valuesOf,
} from './state.ts'

/** The list is empty if the action makes no sense now, or if the manual leaves its result open. */
export function outcomesOf(model: Model, action: Action): Outcome[] {
  if (model.oldNodes > 0 && !isSafeBeforeUpgrade(action)) return []
  if (action.kind !== 'pair')
    return apply(structuredClone(model), action).map(outcome => settle(model, outcome))
  // Two commands at once have the effect of one after the other, in either order.
  const [first, second] = action.actions
  const forwards = inOrder(model, first, second)
  const backwards = inOrder(model, second, first)
  if (forwards.length === 0 || backwards.length === 0 || model.fallback) return []
  const both = [...forwards, ...backwards.map(one => ({ ...one, codes: one.codes.toReversed() }))]
  // A deploy that is still building counts as a failed one, so a rollback then changes nothing.
  const alone = second.kind === 'rollback' ? outcomesOf(model, first) : []
  // A deploy that is overtaken by the rollback of a service exits with 1.
  const canOvertake = second.kind === 'rollback' && second.target === 'web'
  const overtaken = (canOvertake ? forwards : []).flatMap(one =>
    [false, true].map(hasFailed => ({ ...one, model: { ...one.model, hasFailed }, codes: [1, 0] })),
  )
  const all = [...both, ...overtaken, ...alone.map(one => ({ ...one, codes: [...one.codes, 0] }))]
  return [...all, ...all.map(one => asOneRelease(model, one))]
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
  return all.some(one => one.length === 0) ? [] : all.flat()
}

/** A change by hand during a deploy is undone together with that deploy. */
function asOneRelease({ releases }: Model, outcome: Outcome): Outcome {
  const model = structuredClone(outcome.model)
  const [first, last] = model.releases.slice(releases.length)
  if (first !== undefined && last !== undefined) last.previous = first.previous
  return { ...outcome, model }
}

/** Starts what is stored. If `web` does not start, what has served so far goes on. */
function settle(before: Model, outcome: Outcome): Outcome {
  const { model } = outcome
  const web = serviceOf(model.app, 'web')
  const fails = failsToStart(web)
  model.fallback = fails ? (before.fallback ?? valuesOf(before, 'web')) : undefined
  model.stopped = model.stopped.filter(name => name in model.app.services)
  const started = runningNamesOf(model).filter(name => name !== 'web' || !fails)
  const version = { ...model.versions[web.version], service: web }
  if (started.includes('web')) version.hasServed = true
  // A service that goes forward can be rolled back to the last version that has served.
  const from = before.app.services.web?.version ?? 0
  const { hasServed, previous } = model.versions[from] ?? {}
  const served = hasServed ? from : previous
  if (web.version !== from && web.version > (served ?? 0)) version.previous = served
  model.versions[web.version] = version
  const last = model.releases.at(-1)
  const serves = (name: string): boolean =>
    started.includes(name) && Bun.deepEquals(model.app.services[name], last?.app.services[name])
  if (last !== undefined) last.waitsFor = last.waitsFor.filter(name => !serves(name))
  return outcome
}

/** The former release has other rules for the other actions, or known faults. */
function isSafeBeforeUpgrade(action: Action): boolean {
  if (action.kind === 'deploy') {
    return (action.flaw ?? action.interrupt) === undefined && action.flag !== '--traffic=50%'
  }
  return !/^(?:rollback.*|config|pair|drain|replace|lose|restore)$/.test(action.kind)
}

function apply(model: Model, action: SingleAction): Outcome[] {
  switch (action.kind) {
    case 'deploy':
      return deploy(model, action)
    case 'rollback':
      return action.target === 'app' ? rollBackApp(model) : rollBackWeb(model)
    case 'rollback-to':
      return rollBackTo(model, action.release)
    case 'promote':
      return model.canary === undefined ? [] : switchWeb(model, model.canary)
    case 'config':
    case 'secret':
      return setValue(model, action.kind, action.target, action.value)
    case 'restart':
    case 'stop':
    case 'start':
    case 'kill':
      return changeProcesses(model, action.kind, action.target)
    case 'backup':
    case 'restore':
    case 'snapshot':
    case 'restore-snapshot':
      return saveOrRestore(model, action.kind)
    default:
      return changeNodes(model, action)
  }
}

/** The change is stored even if its rollout fails. */
function setValue(model: Model, key: 'config' | 'secret', target: 'app' | 'web', value: number) {
  const { app, canary, versions } = model
  const web = serviceOf(app, 'web')
  const holder = target === 'app' ? app : web
  if (value < 0 && (canary !== undefined || model.stopped.includes('web'))) return []
  if (key === 'config' && holder.config === value) return []
  if (key === 'secret') model.secrets[target] = value
  else holder.config = value
  for (const one of canary ? [canary, versions[canary.version]?.service ?? canary] : [])
    if (key === 'config' && target === 'web') one.config = value
  if (!isSaved(model)) save(model)
  const kept = target === 'app' ? [] : namesOf(model).filter(name => name !== 'web')
  return [{ model, codes: [failsToStart(web) ? 1 : 0], kept }]
}

function changeProcesses(model: Model, kind: string, target: Target): Outcome[] {
  const names = target === 'app' ? namesOf(model) : [target]
  const kept = namesOf(model).filter(name => !names.includes(name))
  const running = names.filter(name => !model.stopped.includes(name))
  const fails = model.fallback !== undefined && names.includes('web')
  if (running.length === (kind === 'start' ? names.length : 0)) return []
  if (kind === 'restart')
    return [{ model, codes: [Number(fails)], kept, replaced: fails ? [] : running }]
  if (kind === 'kill') {
    if (model.killed.includes(target)) return []
    model.killed.push(target)
    return [{ model, codes: [], kept, replaced: names }]
  }
  const others = model.stopped.filter(name => !names.includes(name))
  model.stopped = kind === 'stop' ? [...others, ...names].sort() : others
  return fails ? [] : [{ model, codes: [0], kept }]
}

function saveOrRestore(model: Model, kind: string): Outcome[] {
  const { app, secrets, stopped, data, backup, snapshot } = model
  const untouched: Outcome = { model, codes: [0], kept: namesOf(model) }
  if (kind === 'snapshot') {
    model.snapshot = [...data.rows]
    return [untouched]
  }
  if (kind === 'restore-snapshot') {
    data.rows = [...(snapshot ?? [])]
    return snapshot ? [{ ...untouched, kept: namesOf(model).filter(name => name !== 'db') }] : []
  }
  if (kind === 'backup') {
    model.backup = structuredClone({ app, secrets, stopped, data })
    return model.fallback ? [] : [untouched]
  }
  if (backup === undefined) return []
  const saved = structuredClone(backup)
  for (const [name, one] of Object.entries(saved.app.services))
    store(model, name, { ...one, version: ++model.lastVersion })
  const services = Object.entries(app.services).filter(([name]) => name in saved.app.services)
  Object.assign(model, saved, { canary: undefined })
  model.app.services = Object.fromEntries(services)
  // A secret that the backup has keeps its present value, and one that it lacks is deleted.
  for (const key of ['app', 'web'] as const) model.secrets[key] &&= secrets[key]
  // The manual does not say which version of a service comes before a restored one.
  const web = serviceOf(model.app, 'web')
  model.versions[web.version] = { ...model.versions[web.version], service: web, isRestored: true }
  save(model, { previous: undefined })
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
