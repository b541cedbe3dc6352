import { expect, test } from 'bun:test'
import { dueSteps, tableOf } from '../../scripts/release/results.ts'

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
