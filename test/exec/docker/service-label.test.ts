/** What decides whether a container is adopted after a restart of fnd. */
import { expect, test } from 'bun:test'
import { assert } from '../../../src/base/errors.ts'
import { readConfig } from '../../../src/config/config.ts'
import {
  type ContainerPlan,
  createOptions,
} from '../../../src/exec/docker/container/container-spec.ts'
import {
  readServiceLabel,
  serviceLabelOf,
  withServiceLabel,
} from '../../../src/exec/docker/survivors/label.ts'
import { type SpecSettings, specOf } from '../../../src/exec/specs/spec.ts'
import type { App, Fn } from '../../../src/model/objects.ts'

const read = readConfig({}, {})
assert(read.ok, 'the defaults are valid')
const { config } = read
const times = { createdMs: 0, updatedMs: 0, shape: '' }
const app = { id: 'A', name: 'shop', config: {}, annotations: {}, syslogUrl: '', ...times } as App
const db: Fn = {
  id: 'F',
  appId: 'A',
  name: 'db',
  image: 'postgres:17',
  memoryMb: 512,
  timeoutS: 30,
  idleTimeoutS: 30,
  config: { A: '1', B: '2' },
  annotations: { 'fnd.io/commands': '{"web":""}', 'fnd.io/tcp': '"5432"' },
  ...times,
}

function planOf(fn: Partial<Fn> = {}, settings: SpecSettings = {}, env = {}): ContainerPlan {
  const defaults = { concurrency: 100, pauseAfterMs: Infinity, isService: true }
  const spec = specOf(app, { ...db, ...fn }, settings, defaults)
  return {
    spec: { ...spec, purpose: 'instance', process: 'web' },
    containerId: crypto.randomUUID(),
    nodeId: 'node',
    image: 'sha256:1',
    env: { ...spec.env, ...env },
    iofsSource: undefined,
    network: `container:${crypto.randomUUID()}`,
    config: config.docker,
    limits: config.exec,
    daemon: { isPodman: false, hasSelinux: false, hasCpuWeights: true },
    userProcessesMax: undefined,
    service: {
      process: 'web',
      command: {},
      user: undefined,
      stopSignal: 'SIGINT',
      openFilesMax: 65_536,
      needsInit: true,
      input: undefined,
    },
  }
}

const labelOf = (...args: Parameters<typeof planOf>) => serviceLabelOf(planOf(...args), '')

// If this fails, the next upgrade restarts every database. Avoid that, or say it in the changelog.
test('the label stays the same from one release to the next', () => {
  expect(labelOf()).toMatchObject({
    version: 'eb7ef62eaba85abaf9afb0460baa01ec194c8e8fcf5679694bdabb120b5cf2ff',
    options: '0fdbeb36d130ebc1a4fc8ea43e8378cd09c47cd2a7b71a1a449858cbed59793d',
  })
})

test('the key of a job stays the same from one release to the next', () => {
  const annotations = { ...db.annotations, 'fnd.io/run-once': 'true' }
  expect(planOf({ annotations }).spec.key).toBe(
    '4899cb0e7ed369336f01b6bec7b1e47f9ab67c7f987b4b7a951c2352ba3ca8f6',
  )
})

test('what does not reach the container does not matter', () => {
  expect(labelOf({ timeoutS: 5, config: { B: '2', A: '1' } }, { stopTimeoutS: 99 })).toEqual(
    labelOf(),
  )
  expect(labelOf({}, {}, { FND_URL: 'http://172.17.0.1:8080' })).toEqual(labelOf())
})

test('a change or a restart of the service gives another version', () => {
  const labels = [
    labelOf(),
    labelOf({ image: 'postgres:18' }),
    labelOf({ memoryMb: 1024 }),
    labelOf({ config: {} }),
    labelOf({ annotations: { ...db.annotations, 'fnd.io/volumes': '"/data"' } }),
    labelOf({}, { restarts: 1 }),
    labelOf({}, { digest: 'sha256:2' }),
  ]
  expect(new Set(labels.map(label => label?.version)).size).toBe(labels.length)
})

test('only a service gets the open files of a database, which a daemon may refuse', () => {
  const plan = { ...planOf(), service: undefined }
  const { HostConfig } = createOptions({ ...plan, spec: { ...plan.spec, isService: false } })
  expect(HostConfig?.Ulimits?.[0]).toMatchObject({ Name: 'nofile', Hard: config.exec.openFilesMax })
})

test("a label that an image has brought does not pass for another function's", () => {
  const label = labelOf()
  assert(label !== undefined, 'a service has a label')
  const { Labels = {} } = withServiceLabel(planOf(), label)
  expect(readServiceLabel(Labels)).toEqual(label)
  expect(readServiceLabel({ ...Labels, 'fnd.io/fn-id': 'other' })).toBeUndefined()
  expect(readServiceLabel({ ...Labels, 'fnd.io/service': 'a text' })).toBeUndefined()
})
