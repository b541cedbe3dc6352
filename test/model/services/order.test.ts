import { expect, test } from 'bun:test'
import { type StepFn, stepsOf } from '../../../src/cli/deploy/plan/steps.ts'
import { findCycle, serverGraphOf, stopGroupsOf } from '../../../src/model/services/order.ts'

function service(name: string, settings: object = {}, more: Partial<StepFn> = {}): StepFn {
  const all = Object.entries({ commands: { web: '' }, 'any-port': true, ...settings })
  const annotations = Object.fromEntries(all.map(([key, value]) => [`fnd.io/${key}`, value]))
  return { name, annotations, isNew: true, hasRelease: false, ...more }
}

const namesOf = (fns: readonly StepFn[]): string => fns.map(({ name }) => name).join()

function edgesOf(fns: readonly StepFn[]): string[] {
  return [...serverGraphOf(fns, 'start')].flatMap(([fn, servers]) =>
    servers.map(({ name }) => `${fn.name} -> ${name}`),
  )
}

test('a declared dependency wins over a derived one', () => {
  const api = service('api', {}, { config: { SITE: 'http://www:3000' } })
  expect(edgesOf([api, service('front', { aliases: 'www' })])).toEqual(['api -> front'])
  const front = service('front', { aliases: 'www', 'depends-on': '"api"' })
  expect(edgesOf([api, front])).toEqual(['front -> api'])
})

test('with any-port, a volume orders only the stops', () => {
  const fns = [service('db', { volumes: '/data' }), service('worker')]
  expect(edgesOf(fns)).toEqual([])
  expect(stopGroupsOf(fns).map(namesOf)).toEqual(['worker', 'db'])
})

test('a cycle is named, and still gives an order', () => {
  const [a, c] = [service('a', { 'depends-on': 'b' }), service('c', { 'depends-on': 'a' })]
  const fns = [a, service('b', { 'depends-on': 'a' }), c]
  expect(findCycle(a, fns)).toEqual(['a', 'b', 'a'])
  expect(findCycle(c, fns)).toBeUndefined()
  expect(stopGroupsOf(fns).map(namesOf)).toEqual(['c', 'a', 'b'])
})

test('new services are stored together, and running ones after their dependencies', () => {
  const earlyOf = (isNew: boolean): string[] =>
    stepsOf([service('db'), service('web', { 'depends-on': 'db' }, { isNew })]).early.map(namesOf)
  expect(earlyOf(true)).toEqual([])
  expect(earlyOf(false)).toEqual(['db'])
})

test('a migration ends a step, and a proxy comes with the service behind it', () => {
  const { early, ahead } = stepsOf([
    service('proxy', { port: 80 }),
    service('web', { 'depends-on': 'seed' }),
    service('seed', { 'run-once': true, 'depends-on': 'migrate' }),
    service('migrate', { 'run-once': true, 'depends-on': 'db' }),
    service('db'),
    service('cache'),
  ])
  expect(early.map(namesOf)).toEqual(['migrate,db', 'seed'])
  expect(namesOf(ahead)).toBe('cache')
})
