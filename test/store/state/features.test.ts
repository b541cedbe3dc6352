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
  const move = (source: string) =>
    newer({ type: 'trigger.update', id: 'T', atMs: 1, patch: { source } })
  expect(move('/users/:id')).toEqual([])
  expect(move('/people/:id')).toEqual(['the path pattern /people/:id: 5'])
})

test('the commands within a batch are checked', () => {
  const fn = { ...oldFn, image: 'new', annotations: { 'fnd.io/schedule.daily': '{}' } }
  const batch: Command = { type: 'batch', commands: [{ type: 'fn.create', fn }] }
  expect(newer(batch)).toEqual(['several changes in one step: 4', 'schedules: 5'])
  expect(newImagesOf(batch, { ...objects, wantedFiles: () => [] })).toEqual(['new'])
})

test('a schedule that an older node would misread or refuse needs version 6', () => {
  const versionOf = (fields: object) =>
    newer(annotate({ 'fnd.io/schedule.a': JSON.stringify({ cron: '@daily', ...fields }) }))[0]?.at(
      -1,
    )
  const known = [{}, { zone: 'UTC', body: { path: '/' } }]
  const added = [{ path: '/' }, { overlap: 'skip' }, { paused: true }, { body: 'x'.repeat(512) }]
  expect([...known, ...added].map(versionOf).join('')).toBe('556666')
})

test('a list of hosts and a wildcard need a newer version than one host', () => {
  const none = { app: () => undefined, fn: () => undefined, trigger: () => undefined }
  const versionOf = (host: unknown) => {
    const patch = { annotations: { 'fnd.io/host': JSON.stringify(host) } }
    const features = featuresOf({ type: 'trigger.update', id: 'T', atMs: 1, patch }, none)
    return Math.max(...features.map(({ since }) => since))
  }
  expect(['a.example', '*.a.example', ['a.example']].map(versionOf)).toEqual([5, 6, 6])
})

test('a CPU limit needs a newer version for a bundle than for an image', () => {
  const limit = (image: string, text: string): Command => ({
    type: 'fn.update',
    id: 'F',
    atMs: 1,
    patch: { image, annotations: { 'fnd.io/cpus': text } },
  })
  expect(newer(limit('nginx', '500'))).toEqual(['the setting fnd.io/cpus: 5'])
  expect(newer(limit('bundle:a', '500'))).toContainEqual(expect.stringMatching(/CPU limit.*: 7$/))
  expect(newer(limit('bundle:a', '""'))).toEqual([])
})
