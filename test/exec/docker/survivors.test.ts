/** Adoption when a container is slow to stop, or a request to the daemon fails. */
import { afterEach, beforeEach, expect, test } from 'bun:test'
import type { ServicePlan } from '../../../src/exec/docker/container/container-spec.ts'
import type { LaunchRequest } from '../../../src/exec/docker/launcher.ts'
import type { Survivors } from '../../../src/exec/docker/survivors/survivors.ts'
import { specOf } from '../../contract/driver.ts'
import { until } from '../../until.ts'
import { dbLabel, type FakeContainer, FakeDaemon } from './fake-daemon.ts'

let daemon: FakeDaemon
let survivors: Survivors

beforeEach(() => {
  daemon = new FakeDaemon()
  survivors = daemon.launcher.survivors
})
afterEach(() => daemon[Symbol.asyncDispose]())

/** Lets the container exit after its stop signal, and expects that `work` has waited for that. */
async function expectWaitFor<T>(container: FakeContainer, work: Promise<T>): Promise<T> {
  let stateAtEnd: string | undefined
  const result = work.finally(() => {
    stateAtEnd = container.state
  })
  await until(() => stateAtEnd ?? container.state === 'signalled', 'it gets its stop signal')
  container.exit()
  await result
  expect(stateAtEnd).toBe('exited')
  return result
}

test.each(['options', 'version'])('a database with new %s waits for the old one', async field => {
  const old = daemon.add({ [field]: 'old' })
  expect(await expectWaitFor(old, survivors.take(dbLabel, false))).toBeUndefined()
})

test('a container is adopted only once', async () => {
  const { id } = daemon.add()
  const taken = await Promise.all([survivors.take(dbLabel, true), survivors.take(dbLabel, true)])
  expect(taken.map(one => one?.container.id)).toEqual([id, undefined])
  await taken[0]?.container.remove()
})

test('a container that is stopping is awaited instead of adopted', async () => {
  const old = daemon.add()
  await survivors.find()
  void survivors.list()[0]?.stop()
  expect(await expectWaitFor(old, survivors.take(dbLabel, false))).toBeUndefined()
})

test('a volume waits for its writer of another version, and leaves the others', async () => {
  const [old, current] = [daemon.add({ version: 'old' }), daemon.add()]
  const foreign = daemon.add({ volume: 'blog/db', version: 'old' })
  const kept = await expectWaitFor(old, survivors.keepOnVolume('shop/db', [dbLabel.version]))
  expect(kept.map(one => one.container.id)).toEqual([current.id])
  expect([current.state, foreign.state]).toEqual(['running', 'running'])
})

test('a container that has lost the holder of its network is replaced', async () => {
  const old = daemon.add()
  old.networkMode = 'container:gone'
  expect(await expectWaitFor(old, survivors.take(dbLabel, false))).toBeUndefined()
})

test('a container whose output cannot be read is stopped', async () => {
  daemon.add().failing.add('attach')
  await survivors.find()
  expect(survivors.list().map(one => one.isStopping)).toEqual([true])
})

test('after a failed inspection, nothing starts or is swept until a retry finds all', async () => {
  const [db, other] = [daemon.add(), daemon.add({ process: 'worker.1' })]
  db.failing.add('json')
  await expect(survivors.take(dbLabel, false)).rejects.toThrow('json failed')
  await daemon.launcher.strays.remove()
  db.failing.clear()
  await daemon.launcher.strays.remove()
  for (const { id, state, streams } of [db, other])
    expect([survivors.has(id), state, streams.length]).toEqual([true, 'running', 1])
})

test('a volume stays closed while the daemon cannot stop its old writer', async () => {
  const old = daemon.add({ version: 'old' })
  old.failing.add('kill').add('delete')
  await survivors.keepOnVolume('shop/db', [dbLabel.version])
  await expect(daemon.launcher.strays.removeThoseWithVolumes()).rejects.toMatchObject({
    detail: 'a container with a volume does not stop',
  })
  old.failing.clear()
  await daemon.launcher.strays.removeThoseWithVolumes()
  expect(old.state).toBe('killed')
})

test('an upgrade leaves a container that is not adopted yet to the next process', async () => {
  daemon.add()
  await survivors.find()
  daemon.launcher.leaveRunning()
  expect(survivors.list().map(one => one.container.isLeftRunning)).toEqual([true])
})

test('a start that fails before the containers are listed leaves them running', async () => {
  const db = daemon.add()
  const finding = survivors.find()
  daemon.launcher.leaveRunning()
  await finding
  let isClosed = false
  void daemon.launcher.close().then(() => {
    isClosed = true
  })
  await until(() => isClosed || db.state !== 'running', 'the launcher closes')
  expect(db.state).toBe('running')
})

/** The label that the container of a request gets. */
async function labelOf(request: LaunchRequest) {
  await using other = new FakeDaemon()
  other.refusesCreation = true
  await expect(other.launcher.launch(request)).rejects.toThrow('create failed')
  return JSON.parse(Object(other.creations[0]?.Labels)['fnd.io/service'])
}

test('a shutdown during the adoption of a database lets it stop in order', async () => {
  const spec = specOf('db:1', { isService: true, holdsState: true, lastingKey: 'v1' })
  const service: ServicePlan = {
    process: 'web',
    command: {},
    user: undefined,
    stopSignal: 'SIGTERM',
    openFilesMax: 1024,
    needsInit: false,
    input: undefined,
  }
  const request = { spec, service, instanceId: 'one', containerId: 'one', image: 'db:1', env: {} }
  const db = daemon.add(await labelOf(request))
  await survivors.find()
  const closing = Promise.withResolvers<void>()
  // The adoption inspects the container, in order to listen in its network.
  db.onRequest = () => {
    db.onRequest = undefined
    closing.resolve(daemon.launcher.close())
  }
  const launch = daemon.launcher.launch({ ...request, spec: { ...spec, listenInside: () => {} } })
  await expectWaitFor(db, closing.promise)
  expect((await launch).id).toBe(db.id)
})
