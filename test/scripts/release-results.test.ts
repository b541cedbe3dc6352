import { expect, test } from 'bun:test'
import recorded from '../../scripts/release/results.json' with { type: 'json' }
import {
  dueSteps,
  outcomeOf,
  type Results,
  resultsOf,
  summaryOf,
  tableOf,
  withRelativePaths,
} from '../../scripts/release/results.ts'
import { releaseMinutesMax, releaseSteps } from '../../scripts/release/steps.ts'

const steps = ['faults/redis', 'bench/redis', 'bench/hot'].map(name => ({ name, command: '' }))
const results = {
  'faults/redis': { hasPassed: true, commit: 'aaa', runs: 1, minutes: 7, lines: ['3', '5'] },
  'bench/redis': { hasPassed: false, commit: 'bbb', runs: 2, minutes: 9, lines: ['slower'] },
}
const due = (...words: string[]) => dueSteps(steps, results, words).map(({ name }) => name)

test('a rerun takes the steps that failed or never ran', () => {
  expect(due()).toEqual(['bench/redis', 'bench/hot'])
})

test('a named step is repeated although it has passed', () => {
  expect(due('faults', 'hot')).toEqual(['faults/redis', 'bench/hot'])
})

test('the table shows the commit of each step', () => {
  expect(tableOf(steps, results).slice(1)).toEqual([
    ['faults/redis', 'passed', 'aaa', '1', '7', '3'],
    ['', '', '', '', '', '5'],
    ['bench/redis', 'FAILED', 'bbb', '2', '9', 'slower'],
    ['bench/hot', 'not run'],
  ])
})

test('a step that cannot run is shown with its reason, is tried again, and blocks nothing', () => {
  const run = { commit: 'ccc', runs: 1, minutes: 1 }
  const all = {
    ...results,
    'bench/redis': { ...run, ...outcomeOf(0, 'starting\ndone\n', 'a.log') },
    'bench/hot': { ...run, ...outcomeOf(77, 'starting\nit needs Linux 6.7\n', 'b.log') },
  }
  expect(tableOf(steps, all).slice(-2)).toEqual([
    ['bench/redis', 'passed', 'ccc', '1', '1', 'done'],
    ['bench/hot', 'not run', 'ccc', '1', '1', 'it needs Linux 6.7'],
  ])
  expect(dueSteps(steps, all, []).map(({ name }) => name)).toEqual(['bench/hot'])
  expect(summaryOf(steps, all)).toEqual({
    hasPassed: true,
    text: '2 of 3 steps have passed. This machine cannot run bench/hot.',
  })
})

test('a step that has failed or was never tried blocks the release', () => {
  const failed = { commit: 'ccc', runs: 1, minutes: 1, ...outcomeOf(1, 'lost a row', 'a.log') }
  expect(failed.lines).toEqual(['exit code 1; see a.log', 'lost a row'])
  const passed = results['faults/redis']
  const two = { 'faults/redis': passed, 'bench/redis': passed }
  expect(summaryOf(steps, two).hasPassed).toBe(false)
  expect(summaryOf(steps, { ...two, 'bench/hot': failed }).hasPassed).toBe(false)
  expect(summaryOf(steps, { ...two, 'bench/hot': passed }).hasPassed).toBe(true)
})

test('results count only for their own version', () => {
  const file = { version: '0.9.0', steps: results }
  expect(resultsOf(file, '0.9.0')).toEqual(results)
  expect(resultsOf(file, '0.10.0')).toEqual({})
})

test('a failure keeps the end of its log, without the path of the checkout', () => {
  const log = 'one\ntwo\nthree\nfour\n\nat /srv/fnd/test/a.ts\nreplay it with: FND_SEED=7\n'
  const outcome = outcomeOf(1, log, '/srv/fnd/dist/a.log')
  expect(withRelativePaths(outcome, '/srv/fnd').lines).toEqual([
    'exit code 1; see dist/a.log',
    'two',
    'three',
    'four',
    'at test/a.ts',
    'replay it with: FND_SEED=7',
  ])
})

test('by its recorded times, the release check stays within its budget', () => {
  const times: Results = recorded.steps
  const minutes = releaseSteps.reduce((sum, { name }) => sum + (times[name]?.minutes ?? 0), 0)
  expect(minutes).toBeLessThanOrEqual(releaseMinutesMax)
})
