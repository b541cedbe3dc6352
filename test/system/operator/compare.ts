/** Compares what the operator has seen with one outcome of the model. */
import type { WireStatus } from '../../../src/wire/operations/status.ts'
import type { Deploy } from './actions.ts'
import type { Start } from './gate.ts'
import {
  type Model,
  namesOf,
  type Outcome,
  runningNamesOf,
  type Values,
  valuesOf,
} from './model/state.ts'
import type { Seen } from './observe.ts'
import type { Result } from './site.ts'

export interface Difference {
  readonly subject:
    | 'exit'
    | 'job'
    | 'missing'
    | 'processes'
    | 'files'
    | 'data'
    | 'status'
    | 'requests'
  readonly text: string
}

function expectEqual(subject: Difference['subject'], what: string, seen: unknown, wanted: unknown) {
  const text = `${what}: expected ${JSON.stringify(wanted)}, but saw ${JSON.stringify(seen)}`
  return Bun.deepEquals(seen, wanted) ? [] : [{ subject, text }]
}

export function compareResults({ codes, says }: Outcome, results: readonly Result[]): Difference[] {
  return results.flatMap(({ line, code, stdout, stderr }, at): Difference[] => {
    if (says?.test(stdout + stderr) === false) {
      return [{ subject: 'exit', text: `fnd ${line} does not say ${says}` }]
    }
    const wanted = codes[at] === 'any' ? code : codes[at]
    return expectEqual('exit', `the exit code of fnd ${line}`, code, wanted)
  })
}

/** A job runs once, only in a deploy, and sees that deploy's release and files. */
export function compareJobs(
  outcome: Outcome,
  deploys: readonly Deploy[],
  starts: readonly Start[],
) {
  const jobs = starts.filter(one => one.service === 'job')
  const ofDeploys = deploys.flatMap(({ source }) => {
    const seen = jobs.filter(one => one.release === source.web).map(one => one.files)
    const mustRun = outcome.jobs?.includes(source.web) === true
    const wanted = mustRun || seen.length > 0 ? [source.files] : []
    return expectEqual('job', `the files of each job of release ${source.web}`, seen, wanted)
  })
  const others = jobs.filter(one => !deploys.some(({ source }) => source.web === one.release))
  return [...ofDeploys, ...expectEqual('job', 'jobs outside a deploy', others, [])]
}

/** The values of what must run come first, and then those of a canary, which may sleep. */
function allowedValuesOf(model: Model, name: string): Values[] {
  if (!runningNamesOf(model).includes(name)) return []
  if (name !== 'web') return [valuesOf(model, name)]
  const canary = model.canary === undefined ? [] : [valuesOf(model, name, model.canary)]
  return [model.fallback ?? valuesOf(model, name), ...canary]
}

export function compareProcesses(outcome: Outcome, before: readonly Seen[], now: readonly Seen[]) {
  const { model } = outcome
  const missing = runningNamesOf(model).flatMap((name): Difference[] => {
    const [wanted] = allowedValuesOf(model, name)
    const runs = now.some(one => one.service === name && Bun.deepEquals(one.values, wanted))
    const seen = JSON.stringify(now.filter(one => one.service === name).map(one => one.values))
    const text = `no process of ${name} runs with ${JSON.stringify(wanted)}, but with ${seen}`
    return runs ? [] : [{ subject: 'missing', text }]
  })
  const wrong = now.flatMap((seen): Difference[] => {
    const fault = faultOf(outcome, seen, before, now)
    const text = `${seen.service} with ${JSON.stringify(seen.values)} on node ${seen.node} ${fault}`
    return fault === undefined ? compareFiles(outcome, seen) : [{ subject: 'processes', text }]
  })
  const restarted = before
    .filter(one => outcome.kept?.includes(one.service) && !now.some(({ pid }) => pid === one.pid))
    .filter(one => hasOneInstance(model, one.service))
    .map(({ service }): Difference => ({ subject: 'processes', text: `${service} was restarted` }))
  return [...missing, ...wrong, ...restarted]
}

/** A web service without a volume may start wherever its requests arrive. */
function hasOneInstance({ workload }: Model, name: string): boolean {
  return workload === 'compose' || name !== 'web'
}

function faultOf(outcome: Outcome, seen: Seen, before: readonly Seen[], now: readonly Seen[]) {
  const { model, home, replaced } = outcome
  const { service, values, node, pid } = seen
  const isTwin = (other: Seen) =>
    other.pid < pid &&
    other.service === service &&
    (hasOneInstance(model, service) ||
      (other.node === node && Bun.deepEquals(other.values, values)))
  if (!allowedValuesOf(model, service).some(one => Bun.deepEquals(one, values))) {
    return 'should not run'
  }
  if (now.some(isTwin)) return 'runs twice'
  if (node === -1 || node === model.drained) return 'runs on a drained or removed node'
  if (home?.service === service && home.node !== node) return `should run on node ${home.node}`
  const isOld = before.some(one => one.pid === pid)
  return isOld && replaced?.includes(service) ? 'was not restarted' : undefined
}

function compareFiles({ model, refreshed }: Outcome, seen: Seen): Difference[] {
  const { app, data, workload, leftOver, fallback } = model
  const { service, names } = seen
  const numbersOf = (prefix: string) =>
    names
      .filter(name => name.startsWith(prefix))
      .map(name => Number(name.slice(prefix.length)))
      .sort((a, b) => a - b)
  if (service === 'db') return expectEqual('data', 'the rows', numbersOf('row-'), data.rows)
  if (workload !== 'compose') return []
  // A service that has started with the files of a failed deploy keeps running.
  const mayBeStale = service === leftOver || (service !== 'web' && fallback !== undefined)
  const atStart = mayBeStale && service !== refreshed ? app.files : seen.filesAtStart
  return [
    ...expectEqual('data', `the uploads that ${service} sees`, numbersOf('upload-'), data.uploads),
    ...expectEqual('files', `the version of the folder in ${service}`, seen.files, app.files),
    ...expectEqual('files', `the pages that ${service} sees`, numbersOf('only-'), [app.files]),
    ...expectEqual('files', `the files with which ${service} started`, atStart, app.files),
  ]
}

/** Warnings about the machine, or about events that are over. */
const toleratedWarnings = ['fnd-crashed', 'no-spare', 'disk-low', 'volume-snapshot-slow']

export function compareStatus(model: Model, { code, stdout }: Result): Difference[] {
  if (stdout === '') return [{ subject: 'status', text: `fnd status exited with ${code}` }]
  const { cluster, services = [] }: WireStatus = JSON.parse(stdout)
  const states = services.map(one => `${one.function} ${one.state}`)
  const wantedStates = namesOf(model).map(
    name => `shop/${name} ${model.stopped.includes(name) ? 'stopped' : 'up'}`,
  )
  const all = cluster.warnings.map(one => one.code)
  const warnings = all.filter(one => !toleratedWarnings.includes(one))
  const isMixed = model.oldNodes > 0 && model.oldNodes < model.nodes
  const wantedWarnings = model.fallback ? ['rollout-failed'] : []
  return [
    ...expectEqual('status', 'the states', states.sort(), wantedStates.sort()),
    ...expectEqual(
      'status',
      'the warnings',
      warnings.filter(one => !(isMixed && one === 'mixed-versions')),
      wantedWarnings,
    ),
    ...expectEqual('status', `the exit code of fnd status with [${all}]`, code, 0),
  ]
}

/** A body or a status for each host name, and a body or `closed` for each port. */
export interface Responses {
  readonly hosts: ReadonlyMap<number, string>
  readonly ports: readonly string[]
}

export function compareResponses(model: Model, { hosts, ports }: Responses): Difference[] {
  const bodiesOf = (name: string) =>
    allowedValuesOf(model, name).map(({ release }) => `${name} ${release}`)
  const ofHosts = [...hosts].flatMap(([host, body]) => {
    const bodies = host === model.app.host ? bodiesOf('web') : ['404']
    const wanted = bodies.includes(body) ? body : (bodies[0] ?? '503')
    return expectEqual('requests', `the response at host name ${host}`, body, wanted)
  })
  const ofPorts = ports.flatMap((body, at) => {
    const wanted = (at + 1 === model.app.port && bodiesOf('db')[0]) || 'closed'
    return expectEqual('requests', `the response at port ${at + 1}`, body, wanted)
  })
  return [...ofHosts, ...ofPorts]
}
