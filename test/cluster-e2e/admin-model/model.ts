/**
 * What exists and who may do what, written from access.md. `nextStep` picks a valid request,
 * and predicts its status and its effect.
 */

export interface Actor {
  readonly name: string
  readonly role: 'admin' | 'deploy' | 'read' | 'invoke' | 'revoked'
  readonly app?: string
  readonly hosts?: readonly string[]
}

export interface FnModel {
  memory: number
  hosts: string[]
}

export interface AppModel {
  config: Record<string, string>
  secrets: string[]
  fns: Record<string, FnModel>
}

export type Model = Record<string, AppModel>

export interface Step {
  /** `{app}` and `{fn}` stand for the ids of `app` and `fn`. */
  readonly line: string
  readonly body?: object
  readonly app: string
  readonly fn: string
  readonly status: number
}

export interface Dice {
  pick<T>(items: readonly T[]): T
  chance(share: number): boolean
}

export const apps = ['a', 'b', 'c']
export const hosts = ['one.example', 'two.example', 'three.example']
export const actors: readonly Actor[] = [
  { name: 'admin', role: 'admin' },
  { name: 'deploy-all', role: 'deploy' },
  { name: 'deploy-a', role: 'deploy', app: 'a', hosts: ['one.example'] },
  { name: 'deploy-b', role: 'deploy', app: 'b' },
  { name: 'read-all', role: 'read' },
  { name: 'read-a', role: 'read', app: 'a' },
  { name: 'invoke-a', role: 'invoke', app: 'a' },
  { name: 'revoked', role: 'revoked' },
]

interface Draft extends Pick<Step, 'line' | 'body'> {
  /** The objects that the path names by id. */
  readonly needs?: 'app' | 'fn'
  /** Called if the actor may send it. Changes the model, and returns the status. */
  readonly apply: () => number
}

interface Choice {
  readonly model: Model
  readonly actor: Actor
  readonly app: string
  readonly fn: string
  readonly image: string
  readonly dice: Dice
}

const emptyApp = (): AppModel => ({ config: {}, secrets: [], fns: {} })

function deploy({ model, actor, app, fn, image, dice }: Choice): Draft {
  const memory = dice.pick([64, 128, 256])
  const host = dice.chance(0.5) ? undefined : dice.chance(0.2) ? [] : [dice.pick(hosts)]
  const fields = { name: fn, image, memory, host }
  const apply = () => {
    const old = model[app]?.fns[fn]
    const [added] = host?.filter(name => !old?.hosts.includes(name)) ?? []
    if (added !== undefined) {
      const fns = Object.values(model).flatMap(one => Object.values(one.fns))
      if (fns.some(one => one.hosts.includes(added))) return 409
      if (actor.app !== undefined && !actor.hosts?.includes(added)) return 403
    }
    model[app] ??= emptyApp()
    model[app].fns[fn] = { memory, hosts: host ?? old?.hosts ?? [] }
    return 200
  }
  return dice.chance(0.5)
    ? { line: 'POST /fnd/v1/deploys', body: { app, ...fields, has_trigger: true }, apply }
    : { line: 'POST /fnd/v1/projects', body: { name: app, functions: [fields] }, apply }
}

function otherDrafts({ model, app, fn, dice }: Choice): Draft[] {
  const own = model[app] ?? emptyApp()
  const [key, value] = [dice.pick(['K', 'L']), dice.pick(['1', '2', ''])]
  const memory = dice.pick([64, 128, 256])
  const then = (status: number, change: () => unknown) => () => {
    change()
    return status
  }
  const create = model[app] ? () => 409 : then(200, () => Object.assign(model, { [app]: own }))
  const secrets = [...own.secrets.filter(name => name !== key), ...(value ? [key] : [])].sort()
  const config = Object.entries({ ...own.config, [key]: value }).filter(([, text]) => text !== '')
  return [
    { line: 'POST /v2/apps', body: { name: app }, apply: create },
    { line: 'GET /v2/apps/{app}', needs: 'app', apply: () => 200 },
    { line: 'GET /v2/fns/{fn}', needs: 'fn', apply: () => 200 },
    {
      line: 'PUT /v2/apps/{app}',
      body: { config: { [key]: value } },
      needs: 'app',
      apply: then(200, () => Object.assign(own, { config: Object.fromEntries(config) })),
    },
    {
      line: 'PUT /fnd/v1/apps/{app}/secrets',
      body: value ? { set: { [key]: value } } : { unset: [key] },
      needs: 'app',
      apply: then(value || own.secrets.includes(key) ? 200 : 404, () =>
        Object.assign(own, { secrets }),
      ),
    },
    {
      line: 'PUT /v2/fns/{fn}',
      body: { memory },
      needs: 'fn',
      apply: then(200, () => Object.assign(own.fns[fn] ?? {}, { memory })),
    },
    dice.chance(0.3)
      ? { line: 'DELETE /v2/apps/{app}', needs: 'app', apply: then(204, () => delete model[app]) }
      : { line: 'DELETE /v2/fns/{fn}', needs: 'fn', apply: then(204, () => delete own.fns[fn]) },
  ]
}

export function nextStep(model: Model, actor: Actor, image: string, dice: Dice): Step {
  const app = actor.app !== undefined && dice.chance(0.7) ? actor.app : dice.pick(apps)
  const fn = dice.pick(['f', 'g'])
  const choice = { model, actor, app, fn, image, dice }
  const exists = ({ needs }: Draft) =>
    needs === undefined || (needs === 'app' ? model[app] : model[app]?.fns[fn]) !== undefined
  const { apply, ...draft } = dice.chance(0.4)
    ? deploy(choice)
    : dice.pick(otherDrafts(choice).filter(exists))
  const roles = ['admin', 'deploy', ...(draft.line.startsWith('GET') ? ['read'] : [])]
  const isAllowed = roles.includes(actor.role) && (actor.app ?? app) === app
  const refusal = actor.role === 'revoked' ? 401 : 403
  return { ...draft, app, fn, status: isAllowed ? apply() : refusal }
}
