/** Holds the policy against the rows of decision 0037. */
import { expect, test } from 'bun:test'
import { oomScores, type Policy, type Purpose, policyOf } from '../../src/exec/policy.ts'

const fn = {}
const fnWithVolume = { holdsState: true }
const service = { isService: true }
const database = { isService: true, holdsState: true }
const purposes: Purpose[] = ['instance', 'trial', 'worker', 'release', 'exec', 'schedule']

const purposesWith = (subject: object, rule: keyof Policy) =>
  purposes.filter(purpose => policyOf(subject, purpose)[rule])

test('only a service that holds state has no trial start', () => {
  expect([fn, service, fnWithVolume, database].map(one => policyOf(one, 'trial').trial)).toEqual([
    'reusable',
    'reusable',
    'on-copy',
    'none',
  ])
})

test('whatever runs on the real data of a service stops gracefully', () => {
  expect(purposesWith(database, 'alwaysStopsGracefully')).toEqual(
    purposes.filter(one => one !== 'trial'),
  )
  expect(purposesWith(service, 'alwaysStopsGracefully')).toEqual([])
  expect(purposesWith(fnWithVolume, 'alwaysStopsGracefully')).toEqual([])
})

test('only the instances of a service without state overlap with their replacements', () => {
  expect(purposesWith(service, 'mayOverlap')).toEqual(['instance'])
  expect(purposesWith(database, 'mayOverlap')).toEqual([])
})

test('only the instances and workers of a service outlive fnd', () => {
  expect(purposesWith(database, 'outlivesFnd')).toEqual(['instance', 'worker'])
  expect(purposesWith(fn, 'outlivesFnd')).toEqual([])
})

test('memory is taken from the instance of a database last, and from its commands first', () => {
  expect(purposesWith(database, 'isEndedLast')).toEqual(['instance'])
  expect(purposesWith(database, 'keepsLastInstance')).toEqual(['instance'])
  expect(purposesWith(service, 'keepsLastInstance')).toEqual([])
  expect(policyOf(database, 'instance').oomScore).toBe(oomScores.stateful)
  expect(policyOf(service, 'instance').oomScore).toBe(oomScores.instance)
  expect(policyOf(database, 'exec').oomScore).toBe(oomScores.killedFirst)
})

test("a function's trial has the options of an instance, which it may become", () => {
  expect(policyOf(fn, 'trial').oomScore).toBe(oomScores.instance)
  expect(policyOf(service, 'trial').oomScore).toBe(oomScores.killedFirst)
})

test('fnd exec neither waits for a database that is down, nor logs its output', () => {
  expect(policyOf(service, 'exec')).toMatchObject({ waitsForServers: false, log: 'never' })
  expect(policyOf(service, 'worker')).toMatchObject({ waitsForServers: true, log: 'always' })
})
