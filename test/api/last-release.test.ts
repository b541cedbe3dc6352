/** What is written for the nodes of 0.9.0, and what its clients write. */
import { expect, test } from 'bun:test'
import { newApp } from '../../src/api/objects/validate.ts'
import { withVisitorMark } from '../../src/api/objects/visitor-mark.ts'
import type { Annotations } from '../../src/model/objects.ts'
import { aFn, anApp } from '../store/sample.ts'

const twice = { 'fnd.io/port': '9200', 'fnd.io/tcp': '"9200"' }
const shared = { 'fnd-deploy/shared-port': 'true' }
const closed = { 'fnd.io/tcp-only': 'true' }
const restoring = { 'fnd.io/restoring': 'true' }

type Case = [string, number, app: Annotations, old: Annotations, written: Annotations, Annotations]

test.each<Case>([
  ['a new shared port', 12, {}, { 'fnd.io/port': '9200' }, { 'fnd.io/tcp': '"9200"' }, shared],
  ['a repeated closed port', 12, {}, twice, twice, {}],
  ['a restored closed port', 12, restoring, {}, twice, {}],
  ['a new shared port', 13, {}, {}, twice, {}],
  ['an unmigrated closed port', 13, restoring, {}, twice, closed],
  [
    'a removal of the setting',
    13,
    restoring,
    closed,
    { ...twice, 'fnd.io/tcp-only': '""' },
    closed,
  ],
  ['an unmigrated shared port', 13, restoring, {}, { ...twice, ...shared }, {}],
  ['a migrated shared port', 13, restoring, {}, { ...twice, 'fnd.io/tcp-only': 'false' }, {}],
])('what is added to %s at version %d', (_, version, ofApp, old, annotations, added) => {
  const state = { app: () => anApp('A', { annotations: ofApp }), clusterVersion: () => version }
  const write = withVisitorMark(state, 'A', { annotations }, aFn('F', 'A', { annotations: old }))
  expect(write.annotations).toEqual({ ...annotations, ...added })
})

test.each([
  [12, true],
  [13, false],
])('whether a new app gets the marker of service names at version %d', (clusterVersion, has) => {
  const { annotations } = newApp({ name: 'shop' }, { id: 'A', nowMs: 1, clusterVersion })
  expect('fnd.io/service-names' in annotations).toBe(has)
})
