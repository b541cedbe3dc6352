/** Checks that the functions of a project have the config and secrets that they require. */

import type { Fn } from '../../model/objects.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { readSettings } from '../../model/settings/setting.ts'
import { notice } from '../../model/warnings/notices.ts'
import type { AdminDeps, WithAdminRequest } from '../admin.ts'
import type { Plan } from './plan.ts'
import { invalid } from './refusals.ts'

type Deps = Pick<AdminDeps, 'state'>

/** Throws `FndError` if a function that the deploy changes lacks a value. */
export function checkRequired(deps: Deps, plan: Plan): void {
  for (const fn of plan.changedFns) {
    const problem = describeMissing(deps, plan, fn)
    if (problem !== undefined) throw invalid('requires', problem)
  }
}

/** An unchanged function keeps running as it is, so its missing value does not stop the deploy. */
export function warnOfRequired(deps: WithAdminRequest<Deps>, plan: Plan): void {
  for (const fn of plan.fns.filter(one => !plan.changedFns.includes(one))) {
    const problem = describeMissing(deps, plan, fn)
    if (problem !== undefined)
      deps.adminRequest.addNotice(notice('may-not-work', `warning: ${problem}`))
  }
}

function describeMissing({ state }: Deps, { input, app }: Plan, fn: Fn): string | undefined {
  const { requires = [], secrets: brought } =
    input.functions.find(({ name }) => name === fn.name) ?? {}
  const secrets = state.secretsFor(app.id, fn.id).map(({ name }) => name)
  const given = new Set([...Object.keys({ ...app.config, ...fn.config, ...brought }), ...secrets])
  if (input.redis ?? state.redisApp(app.id)) given.add('REDIS_URL')
  const { secretFiles = {} } = readSettings(functionSettings.service, fn.annotations)
  for (const [path, name] of Object.entries(secretFiles)) {
    if (secrets.includes(name) || brought?.[name] !== undefined) continue
    const command = `fnd secrets set ${app.name}/${fn.name} ${name}`
    return `${fn.name} needs a secret for ${path}; set it with: ${command}`
  }
  const missing = requires.filter(name => !given.has(name)).join(', ')
  if (missing === '') return undefined
  return (
    `${fn.name} needs ${missing} in config or as a secret; ` +
    `set a secret with: fnd secrets set ${app.name}/${fn.name} NAME`
  )
}
