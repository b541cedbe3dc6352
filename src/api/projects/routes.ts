/** Deploys an app with many functions in one change of the log, or tells what that would change. */

import { Elysia } from 'elysia'
import { FndError } from '../../errors.ts'
import { holdConnection } from '../../http/server/request.ts'
import { batchMax } from '../../store/state/command-shape.ts'
import { hostSetting } from '../../store/state/settings.ts'
import { adminGuard } from '../admin.ts'
import { json, responses, adminSecurity as security } from '../detail.ts'
import { type DeployParts, deployedToWire, proposePlan } from '../fnd/deploys.ts'
import type { TryStart } from '../fnd/trials.ts'
import { jsonResponse } from '../objects/json.ts'
import { invalid, named, Plan } from './plan.ts'
import { type ProjectChange, type ProjectInput, projectBody } from './schema.ts'

type Parts = DeployParts & { readonly tryStart: TryStart }

const route = {
  body: projectBody,
  detail: {
    tags: ['Apps'],
    security,
    summary: 'Deploy an app with its functions and triggers',
    description: 'All that differs changes in one step, or nothing does.',
    responses: responses({ 200: json('Project', 'The changes') }, 400, 409, 413, 502, 503),
  },
}

const one = { after: '', limit: 1 }
const all = { after: '', limit: 2 ** 31 - 1 }

export function projectsApi(parts: Parts) {
  const { state, fresh } = parts
  return new Elysia().use(adminGuard(parts)).post(
    '/fnd/v1/projects',
    async ({ body, request }) => {
      await fresh.linear()
      const draft = new Plan(parts, body, new Map())
      const kept = keptBy(parts, body, draft)
      if (body.dry_run) return jsonResponse({ changes: [...draft.changes, ...kept], functions: [] })
      if (draft.commands.length > batchMax)
        throw invalid('functions', `one deploy makes at most ${batchMax} changes`)
      checkRequired(parts, body, draft)
      // Many starts take longer than a connection may be silent.
      holdConnection(request)
      const isApp = body.check ? await tryAll(parts, draft, request.signal) : new Map()
      const sources = new Map(
        state.triggers({ appId: draft.app.id }, all).map(old => [old.id, old.source]),
      )
      const { app, changes } = await proposePlan(state, () => new Plan(parts, body, isApp))
      const functions = body.functions.map(({ name }) => {
        const [fn] = state.fns({ appId: app.id, name }, one)
        const triggers = state.triggers({ appId: app.id, fnId: fn?.id ?? '' }, all)
        const trigger = triggers.find(each => hostSetting in each.annotations) ?? triggers[0]
        const wanted = draft.changedFns.find(changed => changed.name === name)
        const formerSource = sources.get(trigger?.id ?? '')
        return deployedToWire(parts, request, { fn, trigger, wanted, formerSource })
      })
      return jsonResponse({ changes: [...changes, ...kept], functions })
    },
    route,
  )
}

/** What only pruning would change. */
function keptBy(parts: Parts, input: ProjectInput, plan: Plan): ProjectChange[] {
  if (input.prune) return []
  const made = new Map(plan.changes.map(change => [change.name, change.details]))
  return prunedChanges(parts, input).flatMap(change => {
    if (change.action === 'create') return []
    const details = change.details.filter(detail => !made.get(change.name)?.includes(detail))
    return details.length > 0 || change.action === 'delete'
      ? { ...change, action: 'keep', details }
      : []
  })
}

function prunedChanges(parts: Parts, input: ProjectInput): ProjectChange[] {
  try {
    return new Plan(parts, { ...input, prune: true }, new Map()).changes
  } catch (error) {
    // The request may rest on a stored setting, and is valid as long as that stays.
    if (!(error instanceof FndError)) throw error
    return [
      {
        action: 'keep',
        kind: 'app',
        name: input.name,
        details: [`pruning would fail: ${error.message}`],
      },
    ]
  }
}

function checkRequired({ state }: Parts, input: ProjectInput, { app, changedFns }: Plan): void {
  for (const fn of changedFns) {
    const { requires = [] } = input.functions.find(({ name }) => name === fn.name) ?? {}
    const secrets = state.secretsFor(app.id, fn.id).map(({ name }) => name)
    const given = new Set([...Object.keys({ ...app.config, ...fn.config }), ...secrets])
    const missing = requires.filter(name => !given.has(name)).join(', ')
    if (missing !== '')
      throw invalid('requires', `function ${fn.name} needs ${missing} in config or as a secret`)
  }
}

/** Tells by name whether the code of a function has routes of its own. */
async function tryAll({ tryStart }: Parts, plan: Plan, signal: AbortSignal) {
  const isApp = new Map<string, boolean>()
  for (const fn of plan.changedFns.filter(({ image }) => image.startsWith('bundle:'))) {
    const trial = await tryStart(plan.app, fn).catch(error => Promise.reject(named(fn.name, error)))
    if (signal.aborted) throw new FndError('client-gone')
    isApp.set(fn.name, trial.isApp)
  }
  return isApp
}
