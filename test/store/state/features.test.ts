import { expect, test } from 'bun:test'
import { floor } from '../../../src/model/floor.ts'
import type { Annotations } from '../../../src/model/objects.ts'
import { settingError, settingVersions } from '../../../src/model/settings/settings.ts'
import { ownCommandVersion } from '../../../src/store/state/codec.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { featuresOf, newImagesOf } from '../../../src/store/state/features.ts'
import { aFn, aTrigger } from '../sample.ts'

const kinds = ['app', 'fn', 'trigger'] as const
const oldFn = { ...aFn('F', 'A'), image: 'old', annotations: { 'fnd.io/open-invoke': 'true' } }
const oldTrigger = { ...aTrigger('T', 'A', 'F'), source: '/users/:id' }
const objects = { app: () => undefined, fn: () => oldFn, trigger: () => oldTrigger }

/** Lists what the last release does not support. */
function newer(command: Command): string[] {
  return featuresOf(command, objects)
    .filter(({ since }) => since > floor.commandVersion)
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

/** Add to these only when the floor rises. A new setting needs `since` instead. */
const releasedSettings = {
  app: `allow-from allow-ports dialect invoke-key isolated memory-quota restoring service-names`,
  fn: `aliases always-on any-port args async async-methods async-status async-timeout attempts
    commands compress concurrency container-hostname cpus depends-on dialect digest disk
    entrypoint-args file-modes files format headers health-command health-interval health-path
    health-retries health-timeout ignore-health-of image-volumes init instances jwt-key
    keep-failed keep-image-volumes keep-prefix keep-results layers limit-memory max-concurrency
    max-instances max-rate max-retry-delay max-running max-waiting min-instances named-volumes
    network on-failure on-success pause-after-ms paused pids-limit port port-variable
    primary-check private processes proxy-protocol publish publish-idle-timeout pull rate-limit
    rate-limit-by release-timeout replica-group restart retry-delay route run-once runtime
    schedule. secret-files service-entrypoint snapshot-every spa start-timeout stdin-open sticky
    stop-signal stop-timeout stopped-at tcp tmpfs tmpfs-size tty ulimits unset-variables
    update-order user volume-failover volume-layout volume-options volume-size volume-subfolders
    volumes working-dir`,
  trigger: `default-host host methods redirect-www share-host`,
}

test.each([...kinds])('each setting of %s that the last release lacks has a version', kind => {
  const released = releasedSettings[kind].split(/\s+/)
  const unversioned = Object.entries(settingVersions[kind]).filter(
    ([name, since]) => since <= floor.commandVersion && !released.includes(name),
  )
  expect(unversioned).toEqual([])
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
    'fn format: "http-stream" "http" "json" "cloudevent" "default"',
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

test('removing a setting, or sending back what was read, needs no version', () => {
  const annotations = { 'fnd.io/open-invoke': 'true', 'fnd.io/new': '""', 'other/key': '1' }
  expect(newer(annotate(annotations))).toEqual([])
  expect(newer(annotate({ 'fnd.io/open-invoke': 'false' }))).toHaveLength(1)
})

test('a syslog URL with line feeds waits for the nodes that would refuse it', () => {
  const update = (syslogUrl: string) =>
    newer({ type: 'app.update', id: 'A', atMs: 1, patch: { syslogUrl } })
  expect(update('tcp://logs?framing=lf')).toEqual(['framing=lf in the syslog URL: 13'])
  expect(update('tcp://logs?format=rfc3164')).toEqual([])
  expect(update('')).toEqual([])
})

test('the commands within a batch are checked', () => {
  const annotations = { ...oldFn.annotations, 'fnd.io/schedule.daily': '{}' }
  const fn = { ...oldFn, image: 'new', annotations, added: 1 }
  const batch: Command = { type: 'batch', commands: [{ type: 'fn.create', fn }] }
  expect(newer(batch)).toEqual([
    `the field added: ${ownCommandVersion}`,
    'the setting fnd.io/open-invoke: 13',
  ])
  expect(newImagesOf(batch, { ...objects, wantedFiles: () => [] })).toEqual(['new'])
})
