import { expect, test } from 'bun:test'
import { type StepFn, stepsOf, unblockedOf } from '../../../src/cli/deploy/plan/steps.ts'
import { findCycle, serverGraphOf, stopGroupsOf } from '../../../src/model/services/order.ts'
import type { StartStage } from '../../../src/model/services/waiting-start.ts'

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

const waiting = [
  service('db', { volumes: '/data' }),
  service('setup', { 'run-once': true, 'depends-on': 'db', 'ignore-health-of': 'db' }),
  service('users', { 'depends-on': 'setup' }),
  service('prepare', { 'run-once': true }),
  service('migrate', { 'run-once': true, 'depends-on': 'db' }),
  service('docs', { port: 80 }),
]

test.each<[StartStage, string, string]>([
  ['starting', '', ''],
  ['started', '', 'setup'],
  ['started', 'setup', 'users'],
  ['stalled', '', 'setup,prepare,docs'],
])('beside a database that is %s, with %p done, %p goes on', (stage, done, expected) => {
  const stages = new Map([['db', stage]])
  const progress = { stored: new Set(['db']), done: new Set([done]), stages }
  expect(namesOf(unblockedOf(waiting, progress))).toBe(expected)
})

test('a slow job gets the other jobs and the new services that do not depend on it', () => {
  const old = { isNew: false }
  const fns = [
    ...waiting,
    service('worker', {}, old),
    service('plain', { 'depends-on': 'setup', 'ignore-health-of': 'setup' }),
    service('search', {}, old),
    service('index', { 'run-once': true, 'depends-on': 'search' }),
  ]
  const progress = { stored: new Set(['db', 'setup']), done: new Set(['db']), stages: new Map() }
  expect(unblockedOf(fns, progress)).toEqual([])
  expect(namesOf(unblockedOf(fns, { ...progress, slowJobs: ['setup'] }))).toBe(
    'prepare,migrate,docs,search',
  )
})

test('a derived order gives way if its server waits for a stalled one', () => {
  const setup = service('setup', { 'run-once': true }, { config: { SITE: 'http://web:80' } })
  const fns = [service('db'), service('web', { 'depends-on': 'db' }), setup]
  const stages = new Map<string, StartStage>([['db', 'stalled']])
  expect(unblockedOf(fns, { stored: new Set(['db']), done: new Set(), stages })).toEqual([setup])
})

test('the members of a group wait for no other, and share the step that one of them needs', () => {
  const members = [
    service('a', { 'replica-group': 'db' }, { isNew: false }),
    service('b', { 'replica-group': 'db', 'depends-on': 'a' }, { isNew: false }),
  ]
  const byName = service('web', {}, { config: { URL: 'redis://db:6379' } })
  expect(edgesOf([...members, byName])).toEqual(['web -> a', 'web -> b'])
  const web = service('web', { 'depends-on': 'a' }, { isNew: false })
  expect(stepsOf([...members, web]).early.map(namesOf)).toEqual(['a,b'])
})
