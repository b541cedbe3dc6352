import { expect, test } from 'bun:test'
import type { Annotations } from '../../../src/model/objects.ts'
import { settingError, settingVersions } from '../../../src/model/settings/settings.ts'
import { ownCommandVersion } from '../../../src/store/state/codec.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { featuresOf, newImagesOf } from '../../../src/store/state/features.ts'
import { aFn, aTrigger } from '../sample.ts'

const kinds = ['app', 'fn', 'trigger'] as const
const oldFn = { ...aFn('F', 'A'), image: 'old', annotations: { 'fnd.io/attempts': '3' } }
const oldTrigger = { ...aTrigger('T', 'A', 'F'), source: '/users/:id' }
const objects = { app: () => undefined, fn: () => oldFn, trigger: () => oldTrigger }

/** Lists what the first release does not support. */
function newer(command: Command): string[] {
  return featuresOf(command, objects)
    .filter(({ since }) => since > 3)
    .map(({ name, since }) => `${name}: ${since}`)
}

const annotate = (annotations: Annotations): Command => ({
  type: 'fn.update',
  id: 'F',
  atMs: 1,
  patch: { annotations },
})

function settingsOf(kind: (typeof kinds)[number]): string[] {
  const error = settingError(kind, 'fnd.io/unknown', '1') ?? ''
  return [...error.matchAll(/fnd\.io\/([\w-]+)/g)].map(([, name = '']) => name)
}

test.each([...kinds])('no setting of %s needs a later version than ours', kind => {
  expect(Math.max(...Object.values(settingVersions[kind]))).toBeLessThanOrEqual(ownCommandVersion)
})

test('every value that a setting gained later has a version of its own', () => {
  const unlisted = kinds.flatMap(kind =>
    settingsOf(kind).flatMap(name => {
      const error = settingError(kind, `fnd.io/${name}`, '{}') ?? ''
      const values = error.startsWith('must be one of') ? (error.match(/"[^"]+"/g) ?? []) : []
      const own = values.filter(value => !(`${name}=${value}` in settingVersions[kind]))
      return own.length === 0 ? [] : [`${kind} ${name}: ${own.join(' ')}`]
    }),
  )
  expect(unlisted).toEqual([
    'app dialect: "fn" "iron"',
    'fn network: "host" "none"',
    'fn format: "http-stream" "http" "json" "default"',
    'fn dialect: "fn" "iron"',
    'fn pull: "missing" "always" "never"',
    'fn runtime: "embedded" "node"',
    'fn restart: "always" "on-failure"',
    'fn update-order: "start-first" "stop-first"',
  ])
})

test('a setting without a version needs the newest', () => {
  expect(newer(annotate({ 'fnd.io/new': '1' }))).toEqual([
    `the setting fnd.io/new: ${ownCommandVersion}`,
  ])
})

test('a value that is newer than its setting needs its own version', () => {
  expect(newer(annotate({ 'fnd.io/format': '"json"', 'other/key': '1' }))).toEqual([])
  expect(newer(annotate({ 'fnd.io/format': '"cloudevent"' }))).toEqual([
    'the setting fnd.io/format="cloudevent": 5',
  ])
})

test('removing a setting, or sending back what was read, needs no version', () => {
  expect(newer(annotate({ 'fnd.io/attempts': '3', 'fnd.io/async': '""' }))).toEqual([])
  expect(newer(annotate({ 'fnd.io/attempts': '4' }))).toEqual(['the setting fnd.io/attempts: 5'])
})

test('the commands within a batch are checked', () => {
  const fn = { ...oldFn, image: 'new', annotations: { 'fnd.io/schedule.daily': '{}' } }
  const batch: Command = { type: 'batch', commands: [{ type: 'fn.create', fn }] }
  expect(newer(batch)).toEqual(['the command batch: 4', 'schedules: 5'])
  expect(newImagesOf(batch, { ...objects, wantedFiles: () => [] })).toEqual(['new'])
})
