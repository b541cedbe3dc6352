/** The keys that shape a container, and what a service keeps from its last deploy. */
import { expect, test } from 'bun:test'
import { withDeployedHostNames } from '../../../src/cli/compose/deployed-host-names.ts'
import { settingsOf } from '../../../src/cli/project/request.ts'
import type { WireFn } from '../../../src/wire/objects.ts'
import { withWeb } from './read.ts'

test.each([
  ['hostname: Rabbit.local', { container_hostname: 'Rabbit.local', init: false }],
  ['pids_limit: -1', { pids_limit: 2 ** 22 }],
  ['deploy: {resources: {limits: {pids: 70}}}', { pids_limit: 70 }],
  ['ulimits: {nofile: {soft: 10, hard: 20}, memlock: -1}', { ulimits: 'memlock=-1,nofile=10:20' }],
  ['tty: true, stdin_open: yes, init: true', { tty: true, stdin_open: true, init: true }],
  ['environment: [GONE, EMPTY=, GIVEN]', { unset_variables: ['GONE'] }],
])('%s is applied', (keys, fields) => {
  const { fn, refusals, notes } = withWeb(keys, { '.env': 'GIVEN=1' })
  expect([refusals, notes]).toEqual([[], ''])
  expect(fn().fields).toMatchObject(fields)
})

test.each([
  ['hostname: a b', 'hostname must be'],
  ['pids_limit: many', 'pids_limit must be a whole number'],
  ['tty: perhaps', 'tty must be true or false'],
  ['stdin_open: [true]', 'stdin_open must be a single value'],
  ['ulimits: [nofile]', 'ulimits must be a map'],
  ['ulimits: {nofiles: 10}', 'ulimits.nofiles is not a limit; use one of core,'],
  ['ulimits: {nofile: {soft: 20, hard: 10}}', 'ulimits.nofile must be a number'],
  ['deploy: {update_config: {order: soon}}', 'deploy.update_config.order must be'],
  ['deploy: {rollback_config: stop-first}', 'deploy.rollback_config must be a map'],
])('%s is refused', (keys, message) => {
  expect(withWeb(keys).refusals).toEqual([expect.stringContaining(`: services.web.${message}`)])
})

test.each(['hostname: "{{.Node.ID}}"', 'ulimits: {rtprio: 99}'])('%s only warns', keys => {
  const { fn, refusals, notes } = withWeb(keys)
  expect(refusals).toEqual([])
  expect(notes).toContain('is ignored')
  expect(fn().fields).toEqual(withWeb('').fn().fields)
})

/** `stored` are the annotations of the service `name`. The result has the new ones. */
function redeploy(keys: string, stored: object, name = 'web') {
  const { stack, project } = withWeb(keys, {}, 'volumes: {queues: }')
  stack.reading.notes.clear()
  const history = { fns: [{ name, annotations: stored } as WireFn], volumes: new Set(['queues']) }
  const { fields = {} } = withDeployedHostNames(stack, project, history).fns[0] ?? {}
  const notes = [...stack.reading.notes].join('\n')
  return { fields, notes, stored: { ...fields.annotations, ...settingsOf(fields) } }
}

const broker = 'hostname: rabbit, volumes: [queues:/data]'

test.each([
  ['web', undefined],
  ['renamed', 'fnd-renamed'],
])('the data of %s keeps its host name until x-fnd names another', (name, setting) => {
  const first = redeploy(broker, { 'fnd.io/named-volumes': 'queues:/data' }, name)
  expect(first.notes).toContain(`keeps the host name fnd-${name}`)
  expect(first.fields.container_hostname).toBe(setting)
  expect(redeploy(broker, first.stored)).toEqual({ ...first, notes: '' })
  const forced = redeploy(`${broker}, x-fnd: {container_hostname: rabbit}`, first.stored)
  expect(forced.fields.container_hostname).toBe('rabbit')
  expect(redeploy(broker, forced.stored)).toEqual({ ...forced, notes: '' })
})

test('a new service is told which name the data of its volume may have', () => {
  expect(redeploy(broker, {}, 'other').notes).toContain('container_hostname: fnd-web')
})

test('a service without data takes its host name, and the deploy says so once', () => {
  const first = redeploy('hostname: rabbit', {})
  expect(first.notes).toBe('web: its host name changes from fnd-web to rabbit')
  expect(redeploy('hostname: rabbit', first.stored)).toEqual({ ...first, notes: '' })
})
