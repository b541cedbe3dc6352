/** The wanted files of synced volumes follow deploys, rollouts and rollbacks. */

import { expect, test } from 'bun:test'
import {
  areSame,
  fileSourcesOf,
  filesAfterFailure,
  filesAfterStep,
  restartRequestOf,
  type WantedFiles,
  withRestart,
} from '../../../src/model/named-volumes/wanted-files.ts'
import type { OpenDeploy } from '../../../src/model/releases/release.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { newImagesOf } from '../../../src/store/state/features.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { imagesSql, referencedBundles } from '../../../src/store/state/references.ts'
import { aFn, anApp, entryOf } from '../sample.ts'

const bundleOf = (release: number) => `sha256-${String(release).repeat(64)}`

function service(name: string, release: number, mount = {}) {
  const own = { name: 'site', dir: ':site', target: '/site', isReadOnly: false, isSynced: true }
  const annotations = {
    'fnd.io/commands': '{"web":""}',
    'fnd.io/files': JSON.stringify(bundleOf(release)),
    'fnd.io/volume-layout': JSON.stringify({ volume: 'web', mounts: [{ ...own, ...mount }] }),
    ...(name === 'job' && { 'fnd.io/run-once': 'true' }),
  }
  return aFn(name, 'a', { name, image: 'box:1', annotations })
}

const filesOf = (...services: ReturnType<typeof service>[]) => services.flatMap(fileSourcesOf)
const textOf = (files: WantedFiles | undefined) =>
  files?.map(({ service, bundle }) => service + bundle.at(-1)).join(' ')

/** An app with a job and two services, which 0.8.0 has stored. */
function openShop() {
  const db = new StateDb(':memory:')
  const state = queriesOf(db.rows)
  const run = (command: Command) =>
    expect(db.apply([entryOf(db.appliedIndex + 1, command)])[0]?.ok).toBe(true)
  run({ type: 'cluster.version', version: 11 })
  run({ type: 'app.create', app: anApp('a', { name: 'shop' }) })
  for (const name of ['job', 'web', 'worker']) run({ type: 'fn.create', fn: service(name, 1) })
  const deploy = (name: string, release: number, more = {}) => {
    const patch = { annotations: service(name, release).annotations }
    run({ type: 'fn.deploy', id: name, atMs: 2, patch, ...more })
  }
  const wanted = () => textOf(state.storedWantedFiles('a'))
  return { db, state, run, deploy, wanted, [Symbol.dispose]: () => db[Symbol.dispose]() }
}

test('nothing is stored until all nodes are upgraded, and the files change', () => {
  using shop = openShop()
  shop.deploy('job', 2)
  shop.run({ type: 'cluster.version', version: 12 })
  shop.run({ type: 'fn.restart', id: 'web', atMs: 2, stopsFirst: false })
  expect([shop.wanted(), textOf(shop.state.wantedFiles('a'))]).toEqual([
    undefined,
    'web1 worker1 job2',
  ])
  shop.deploy('job', 3)
  expect(shop.wanted()).toBe('web1 worker1 job3')
  shop.run({ type: 'fn.delete', id: 'web' })
  expect(shop.wanted()).toBe('worker1 job3')
})

test('the newest files count as wanted, if an earlier release has skipped a service', () => {
  using shop = openShop()
  shop.deploy('worker', 2, { atMs: 9e12 })
  expect(textOf(shop.state.wantedFiles('a'))).toBe('worker2 web1 job1')
})

test('a restore ranks the services as it writes them, also those that are unchanged', () => {
  using shop = openShop()
  shop.run({ type: 'cluster.version', version: 12 })
  shop.run({
    type: 'files.set',
    appId: 'a',
    sources: filesOf(service('web', 2), service('job', 2)),
  })
  const patch = { annotations: { 'fnd.io/restoring': 'true' } }
  shop.run({ type: 'app.update', id: 'a', atMs: 3, patch })
  for (const id of ['web', 'worker', 'job'])
    shop.run({ type: 'fn.update', id, atMs: 3, patch: { image: 'box:1' } })
  expect(shop.wanted()).toBe('worker1 web1 job1')
})

test('a rollback to before a deploy of an earlier release follows the services', () => {
  using shop = openShop()
  shop.deploy('web', 2)
  shop.run({ type: 'cluster.version', version: 12 })
  const back = { type: 'fn.traffic', id: 'web', atMs: 4, shares: [{ version: 1, percent: 100 }] }
  shop.run({ type: 'batch', commands: [back] } as Command)
  expect(shop.wanted()).toBe('web1 worker1 job1')
})

test('the files of the version that a service is to run come first', () => {
  using shop = openShop()
  shop.run({ type: 'cluster.version', version: 12 })
  const rolloutOf = (id: string) => ({ rollout: { id, atMs: 2, fnIds: ['web'] } })
  shop.deploy('web', 2, rolloutOf('first'))
  shop.deploy('worker', 2)
  expect(shop.wanted()).toBe('worker2 web2 job1')
  shop.run({ type: 'rollout.fail', fnId: 'web', id: 'first', failure: { node: 1, reason: '' } })
  expect(shop.wanted()).toBe('web1 worker2 job1')
  shop.run({ type: 'fn.restart', id: 'web', atMs: 3, stopsFirst: false, ...rolloutOf('again') })
  expect(shop.wanted()).toBe('web2 worker2 job1')
  shop.run({ type: 'fn.traffic', id: 'worker', atMs: 4, shares: [{ version: 1, percent: 100 }] })
  expect(shop.wanted()).toBe('worker1 web2 job1')
})

test('the files from before a deploy are saved once, and keep their bundles while recorded', () => {
  using shop = openShop()
  shop.run({ type: 'cluster.version', version: 12 })
  const markOf = (id: string) => ({ appName: 'shop', id, atMs: 2, ageMs: 0, author: 'ci' })
  const set = (id: string, release: number): Command => ({
    type: 'files.set',
    appId: 'a',
    sources: filesOf(service('web', release)),
    deploy: markOf(id),
  })
  const bundles = () => referencedBundles(shop.db.rows.all(imagesSql)).map(one => one.at(-1))
  const objects = { ...shop.state, trigger: () => undefined }
  expect(newImagesOf(set('first', 2), objects)).toEqual([`bundle:${bundleOf(2)}`])
  for (const release of [2, 3]) shop.run(set('first', release))
  shop.run({ type: 'deploy.record', deploy: markOf('second') })
  shop.run(set('second', 4))
  const before = (id: string) => textOf(shop.state.filesBeforeDeploy('a', { id } as OpenDeploy))
  expect([before('first'), before('second'), bundles()]).toEqual([undefined, 'web3', [...'134']])
  shop.run(set('third', 5))
  expect([before('second'), before('third')]).toEqual(['web3', 'web4'])
})

test('a step of a deploy changes only the folders that its services mount', () => {
  const db = (release: number) => service('db', release, { subpath: 'init' })
  const staying = ['db', 'web', 'worker']
  const first = filesOf(db(1), service('web', 1), service('worker', 1))
  const others = [service('web', 2)]
  const second = filesAfterStep(first, { present: [db(2)], others, staying })
  expect(textOf(second)).toBe('db2 web1 worker1')
  const step = { present: [service('job', 2)], others: [db(2), ...others], staying }
  const third = filesAfterStep(second, step)
  expect(textOf(third)).toBe('web2 job2 db2 worker1')
  const last = { present: [db(2), ...others], others: step.present, staying }
  expect(filesAfterStep(third, last)).toEqual(third)
  expect(textOf(filesAfterStep(third, { ...last, staying: [] }))).toBe('web2 job2 db2')
})

test('a step that does not mount a folder leaves the files of a failed rollout behind', () => {
  const wanted = filesOf(service('web', 1), service('worker', 2))
  const present = [service('db', 2, { name: 'conf' })]
  const others = [service('web', 2), service('worker', 2)]
  const step = { present, others, staying: ['web', 'worker'] }
  expect(textOf(filesAfterStep(wanted, step))).toBe('db2 web1 worker2')
})

test('a step of a deploy withdraws the restarts that a rollback has asked for', () => {
  const [web, job] = [service('web', 1), service('job', 2)]
  const wanted = withRestart(filesOf(web), { id: 'r' })
  expect([restartRequestOf(wanted), areSame(wanted, filesOf(web))]).toEqual([{ id: 'r' }, true])
  const next = filesAfterStep(wanted, { present: [job], others: [], staying: ['web'] })
  expect([textOf(next), restartRequestOf(next)]).toEqual(['job2 web1', undefined])
})

test('a folder that is deployed without files keeps its source', () => {
  const step = { others: [], staying: ['web'] }
  const wanted = filesOf(service('web', 1))
  const after = (mount: object) =>
    textOf(filesAfterStep(wanted, { ...step, present: [service('web', 2, mount)] }))
  expect([after({ isSynced: false }), after({ isSynced: false, name: 'other' })]).toEqual([
    'web1',
    '',
  ])
})

test('a failed job takes back only the folders whose services the deploy has not finished', () => {
  const db = (release: number) => service('db', release, { name: 'conf' })
  const former = filesOf(db(1), service('web', 1))
  const wanted = filesOf(db(2), service('web', 2), service('job', 2))
  const stored = [db(2), service('web', 1), service('job', 2)]
  expect(textOf(filesAfterFailure(wanted, former, stored, ['job']))).toBe('web1 db2')
})
