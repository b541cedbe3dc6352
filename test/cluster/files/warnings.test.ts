import { expect, test } from 'bun:test'
import { type Census, shortageOf } from '../../../src/cluster/files/census.ts'
import { fileWarnings } from '../../../src/cluster/files/warnings.ts'
import { confOf } from './world.ts'

/** For each responding node, how long it has lacked each file. */
function warningsOf(reports: Record<number, Record<string, number>>, lost: string[] = []) {
  const census: Census = new Map(
    Object.entries(reports).map(([id, missing]) => [
      Number(id),
      { total: 5, missing: new Map(Object.entries(missing)) },
    ]),
  )
  const conf = confOf([1, 2, 3])
  const facts = { census, conf, shortage: shortageOf(census, conf), lost, obstacle: undefined }
  const warnings = fileWarnings({ ...facts, nameOf: id => `n${id}` })
  return warnings.map(({ code, message, hint }) => `${code}: ${message}; ${hint}`)
}

test('a new file that the last node lacks causes a warning only when overdue', () => {
  expect(warningsOf({ 1: {}, 2: {}, 3: { a: 100 } })).toEqual([])
  expect(warningsOf({ 1: {}, 2: {}, 3: { a: 100, b: 9000 } })).toEqual([
    expect.stringContaining('files-copying: n3 still has to copy 1 file;'),
  ])
})

test('an unreachable voter counts as holding no files', () => {
  expect(warningsOf({ 1: {}, 2: {} })).toEqual([])
  expect(warningsOf({ 1: {}, 2: { a: 0 } })).toEqual([
    expect.stringMatching(/^files-under-replicated: too few copies of 1 file .* on n2, n3;/),
  ])
})

test('the warning for an unavailable file names its users and the node to restore', () => {
  expect(warningsOf({ 1: { a: 9000 }, 2: { a: 9000 } }, ['the code of a/b'])).toEqual([
    expect.stringContaining('files-missing: no reachable node has the code of a/b; bring back n3'),
  ])
})
