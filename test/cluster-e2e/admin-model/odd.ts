/** Makes slightly odd requests from the working ones of the access walk. */
import { allSettings } from '../../../src/model/settings/function-settings.ts'
import { annotationKeyOf } from '../../../src/model/settings/setting.ts'
import { samples } from '../../api/access/routes.ts'
import { type Dice, hosts } from './model.ts'

/** What the placeholders of a sample stand for in one app. */
export type Values = Readonly<Record<string, string>>

/** These run code, wait, or need what the test does not have. */
const left = /\/(?:invoke|t|r)\/|trials|release|\/test|images|bundles|trees|doctor|\/run|\/1\/lb/
const usable = samples.filter(
  ([line, access]) => /^(?:read|deploy) (?:app|any)/.test(access) && !left.test(line),
)
const reads = usable.filter(([line]) => line.startsWith('GET'))
const removals = usable.filter(([line]) => /^DELETE \/v[12]/.test(line))
const writes = usable.filter(one => !reads.includes(one) && !removals.includes(one))

const texts = ['', ' ', '\0', 'a\nb', '\ud800', 'É', '__proto__', '..', '*', '%', '/', '/:a/*']
const numbers = [0, -1, 1.5, 1000, 2 ** 31, 2 ** 53, 1e300]
const values = [...texts, ...numbers, 'x'.repeat(300), '1s', '1/s', true, null, [], {}, [null]]
const settings = [
  // A minimum would start instances.
  ...allSettings.map(annotationKeyOf).filter(key => key !== 'fnd.io/min-instances'),
  ...['invoke-key', 'memory-quota', 'methods', 'schedule.s'].map(name => `fnd.io/${name}`),
]
const fields = ['id', 'name', 'app', 'app_id', 'fn_id', 'source', 'percent', 'prune', 'is_whole']
const parameters = ['app_id', 'fn_id', 'to', 'name', 'id', 'cursor', 'per_page', 'state', 'since']

function hostAnnotations(dice: Dice): object {
  const host = dice.pick([...hosts, '*.example.com', 'www.one.example', 'one.example/a', ''])
  return dice.pick([
    { 'fnd.io/host': host, 'fnd.io/share-host': true },
    { 'fnd.io/default-host': host },
    { 'fnd.io/redirect-www': true },
  ])
}

function mutate(body: unknown, odd: () => unknown, dice: Dice): unknown {
  if (typeof body !== 'object' || body === null) return odd()
  const entries = Object.entries(body)
  const inner = entries.filter(([, value]) => value instanceof Object)
  const [key, old] = dice.pick(inner.length > 0 && dice.chance(0.6) ? inner : entries) ?? ['0']
  if (Array.isArray(body)) return [mutate(old, odd, dice), ...body.slice(dice.pick([0, 1]))]
  const changes = [
    () => ({ [key]: mutate(old, odd, dice) }),
    () => ({ [key]: mutate(old, odd, dice) }),
    () => ({ [dice.pick(fields)]: odd() }),
    () => ({ annotations: { [dice.pick(settings)]: odd() } }),
    () => ({ annotations: hostAnnotations(dice) }),
    () => ({ has_trigger: true, host: dice.pick(hosts) }),
  ]
  return { ...body, ...dice.pick(changes)() }
}

/** Most placeholders get the values of `own`, and some those of any app, of any kind. */
export function oddRequest(own: Values, all: readonly Values[], dice: Dice) {
  const [template, , sample] = dice.pick(
    dice.chance(0.25) ? reads : dice.chance(0.03) ? removals : writes,
  )
  const foreign = () => dice.pick(Object.values(dice.pick(all)))
  const odd = () => (dice.chance(0.25) ? foreign() : dice.pick(values))
  const encode = (value: unknown) => encodeURIComponent(String(value).toWellFormed())
  const fill = (name: string) =>
    name === 'unique'
      ? dice.pick(['x', 'y', 'z'])
      : ((dice.chance(0.3) ? dice.pick(all) : own)[name] ?? 'none')
  const path = template.replace(/\{(\w+)\}/g, (_, name) =>
    encode(dice.chance(0.05) ? odd() : fill(name)),
  )
  const extra = `${path.includes('?') ? '&' : '?'}${dice.pick(parameters)}=${encode(odd())}`
  const filled: unknown =
    sample && JSON.parse(JSON.stringify(sample).replace(/\{(\w+)\}/g, (_, name) => fill(name)))
  const body = filled && dice.chance(0.75) ? mutate(filled, odd, dice) : filled
  return { line: dice.chance(0.2) ? path + extra : path, body }
}
