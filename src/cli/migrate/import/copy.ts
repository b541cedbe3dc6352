/** Brings an app in fnd up to date with its source, through API v2. It deletes no object. */

import { CliError } from '../../../base/cli-error.ts'
import { FndError } from '../../../base/errors.ts'
import { idForm } from '../../../base/ids/ids.ts'
import { methodsOverlap, methodsSetting } from '../../../model/routing/methods.ts'
import {
  appFieldsOf,
  cleanPath,
  fnFieldsOf,
  nameOf,
  sourceOf,
} from '../../../model/routing/v1-route.ts'
import type { Dialect } from '../../../model/settings/settings.ts'
import type { WireFn, WireTrigger } from '../../../wire/objects.ts'
import { changeAndWait } from '../../changes.ts'
import { findApp, listFns, listTriggers } from '../../objects.ts'
import type { Session } from '../../session.ts'
import { differenceOf } from './difference.ts'
import type { SourceApp } from './source.ts'

type Kind = 'app' | 'fn' | 'trigger'

export interface Result {
  readonly kind: Kind
  readonly name: string
  readonly outcome: 'created' | 'updated' | 'unchanged' | 'kept' | 'refused'
  readonly why: string
}

export interface CopyOptions {
  readonly session: Session
  readonly dialect: Dialect
  readonly isDryRun: boolean
}

interface Step {
  readonly kind: Kind
  readonly name: string
  readonly present: { readonly id: string; readonly image?: string } | undefined
  /** Fields that are set once, at creation. */
  readonly fixed: object
  readonly wanted: () => object
  /** The id to create it with. */
  readonly id?: string | undefined
}

/** Removes each of these settings in fnd unless the source route still has it. */
const unsetRoute = Object.fromEntries(
  ['async', 'headers', 'jwt-key', 'cpus', 'tmpfs-size'].map(name => [`fnd.io/${name}`, '']),
)

export class AppCopy {
  readonly #options: CopyOptions
  readonly #source: SourceApp
  readonly #results: Result[] = []
  readonly #matchedIds = new Set<string>()
  readonly #newNames = new Set<string>()
  #appId = ''
  #fns: readonly WireFn[] = []
  #triggers: readonly WireTrigger[] = []

  constructor(source: SourceApp, options: CopyOptions) {
    this.#source = source
    this.#options = options
  }

  async run(): Promise<readonly Result[]> {
    const { dialect } = this.#options
    const { client } = this.#options.session
    const { name, shape, fns, routes } = this.#source
    const { config, annotations, syslog_url } = appFieldsOf(this.#source, dialect)
    const present = await findApp(client, name)
    const [firstUrl, ...otherUrls] = syslog_url?.split(',').map(url => url.trim()) ?? []
    if (otherUrls.length > 0)
      this.#report({ kind: 'app', name }, 'refused', 'only the first of its syslog URLs is copied')
    const wanted = () => ({ config, annotations, syslog_url: firstUrl })
    const appId = await this.#sync({ kind: 'app', name, present, fixed: { name, shape }, wanted })
    if (appId === undefined) return this.#results
    this.#appId = appId
    if (present !== undefined) {
      this.#fns = await listFns(client, appId)
      this.#triggers = await listTriggers(client, appId)
    }
    for (const fn of fns) await this.#copyFn(fn)
    for (const [path, same] of Map.groupBy(routes, route => cleanPath(route.path))) {
      const kept = same.find(route => route.path === path) ?? same[0]
      for (const route of same) {
        if (route === kept) await this.#copyRoute(route)
        else
          this.#report(
            { kind: 'trigger', name: name + route.path },
            'refused',
            `in fnd it is the same path as ${kept?.path}`,
          )
      }
    }
    const isExtra = ({ id }: { id: string }) => !this.#matchedIds.has(id)
    for (const fn of this.#fns.filter(isExtra)) {
      this.#report({ kind: 'fn', name: `${name}/${fn.name}` }, 'kept', 'only in fnd')
    }
    for (const { source } of this.#triggers.filter(isExtra)) {
      this.#report({ kind: 'trigger', name: name + source }, 'kept', 'only in fnd')
    }
    return this.#results
  }

  async #copyFn(fn: SourceApp['fns'][number]): Promise<void> {
    const { id, name, image, memory, timeout, idle_timeout, config } = fn
    const annotations = { ...fn.annotations, ...(fn.format && { 'fnd.io/format': fn.format }) }
    const wanted = () => ({ image, memory, timeout, idle_timeout, config, annotations })
    const fnId = await this.#syncFn(name, wanted, id)
    if (fnId === undefined) return
    for (const trigger of this.#source.triggers.filter(one => one.fn_id === id)) {
      await this.#syncTrigger(fnId, trigger)
    }
  }

  async #copyRoute(route: SourceApp['routes'][number]): Promise<void> {
    const path = cleanPath(route.path)
    const source = sourceOf(path)
    const rival = this.#source.triggers.find(trigger => trigger.source === source)
    if (rival !== undefined) {
      const why = `the route has the path of trigger ${rival.name}; in fnd /r/ and /t/ share paths`
      return this.#report({ kind: 'trigger', name: this.#source.name + path }, 'refused', why)
    }
    const name = this.#fnNameAt(path)
    const fnId = await this.#syncFn(name, () => {
      const fields = fnFieldsOf({ ...route, path }, this.#options.dialect)
      return { ...fields, annotations: { ...unsetRoute, ...fields.annotations } }
    })
    if (fnId === undefined) return
    await this.#syncTrigger(fnId, {
      name: nameOf(path),
      source,
      annotations: route.annotations ?? {},
    })
  }

  /** Returns the name of the path's function (maybe from an interrupted import), or a free one. */
  #fnNameAt(path: string): string {
    const trigger = this.#triggers.find(({ source }) => source === sourceOf(path))
    const known = this.#fns.find(fn =>
      trigger ? fn.id === trigger.fn_id : fn.annotations?.['fnd.io/route'] === path,
    )
    const isTaken = (name: string) =>
      this.#newNames.has(name) || this.#fns.some(fn => fn.name === name)
    return known?.name ?? nameOf(path, isTaken)
  }

  #syncFn(name: string, wanted: () => object, id?: string) {
    this.#newNames.add(name)
    const present = this.#fns.find(fn => fn.name === name)
    const fixed = { name, app_id: this.#appId }
    return this.#sync({
      kind: 'fn',
      name: `${this.#source.name}/${name}`,
      present,
      fixed,
      wanted,
      id,
    })
  }

  #syncTrigger(fn_id: string, { name, source, annotations }: SourceApp['triggers'][number]) {
    const overlaps = (one: WireTrigger) =>
      methodsOverlap(methodsIn(one.annotations), methodsIn(annotations))
    const present =
      this.#triggers.find(one => one.source === source && overlaps(one)) ??
      this.#triggers.find(one => one.fn_id === fn_id && one.name === name)
    const fixed = { name, app_id: this.#appId, type: 'http' }
    const wanted = () => ({ fn_id, source, annotations })
    return this.#sync({ kind: 'trigger', name: this.#source.name + source, present, fixed, wanted })
  }

  /** Returns the object's id in fnd, or undefined if fnd refused to create it. */
  async #sync(step: Step): Promise<string | undefined> {
    const { present } = step
    try {
      if (present === undefined) return await this.#create(step)
      this.#matchedIds.add(present.id)
      if (present.image?.startsWith('bundle:'))
        this.#report(step, 'kept', 'runs code deployed to fnd')
      else await this.#update(step, present)
    } catch (error) {
      const isRefusal =
        error instanceof FndError || (error instanceof CliError && error.reason === 'failed')
      if (!isRefusal) throw error
      this.#report(step, 'refused', error.message)
    }
    return present?.id
  }

  async #create(step: Step): Promise<string> {
    const body = { ...differenceOf(step.wanted(), {}).patch, ...step.fixed }
    const isIdKept = idForm.test(step.id ?? '')
    const { session, isDryRun } = this.#options
    const query = { id: isIdKept ? step.id : undefined }
    const created = isDryRun
      ? undefined
      : await changeAndWait(session, `POST /v2/${step.kind}s`, { query, body })
    this.#report(
      step,
      'created',
      step.id && !isIdKept ? 'with a new id, so its /invoke URL changes' : '',
    )
    return created?.id ?? ''
  }

  async #update(step: Step, present: { readonly id: string }): Promise<void> {
    const { patch, changed, extra } = differenceOf(step.wanted(), present)
    if (changed.length > 0 && !this.#options.isDryRun) await this.#put(step, present.id, patch)
    const why = [...changed, ...extra.map(key => `config ${key} is only in fnd and was kept`)]
    this.#report(step, changed.length > 0 ? 'updated' : 'unchanged', why.join(', '))
  }

  #put({ kind }: Step, id: string, body: object): Promise<unknown> {
    const { session } = this.#options
    if (kind === 'app') return changeAndWait(session, 'PUT /v2/apps/:app_id', { app_id: id, body })
    if (kind === 'fn') return changeAndWait(session, 'PUT /v2/fns/:fn_id', { fn_id: id, body })
    return session.client.request('PUT /v2/triggers/:trigger_id', { trigger_id: id, body })
  }

  #report({ kind, name }: Pick<Step, 'kind' | 'name'>, outcome: Result['outcome'], why: string) {
    this.#results.push({ kind, name, outcome, why })
  }
}

/** Converts a trigger's methods to their stored form. */
function methodsIn(annotations: WireTrigger['annotations']): Record<string, string> {
  return { [methodsSetting]: JSON.stringify(annotations?.[methodsSetting] ?? null) }
}
