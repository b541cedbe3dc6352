/** Every function setting behaves alike as a flag, a YAML field and an API field. */

import { describe, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Command } from 'commander'
import { newApp, newFn } from '../../../src/api/objects/validate.ts'
import type { BundleContent } from '../../../src/bundler/bundle.ts'
import { addFnOptions, fnFieldsFrom } from '../../../src/cli/flags/function-options.ts'
import { warnOfRepeats } from '../../../src/cli/flags/repeated-flags.ts'
import { readDocument } from '../../../src/cli/project/document.ts'
import { funcFile } from '../../../src/cli/project/format.ts'
import { fnRequest } from '../../../src/cli/project/request.ts'
import { effectWarnings } from '../../../src/cli/setting-warnings.ts'
import { specOf } from '../../../src/exec/specs/spec.ts'
import type { FnInput } from '../../../src/model/inputs.ts'
import { assignVolumes } from '../../../src/model/named-volumes/assign.ts'
import type { Fn } from '../../../src/model/objects.ts'
import { policyOf } from '../../../src/model/queue/retry-policy.ts'
import {
  flagSettings,
  functionSettings,
  isApiField,
} from '../../../src/model/settings/function-settings.ts'
import {
  annotationKeyOf,
  fieldNameOf,
  readSettings,
  type Setting,
} from '../../../src/model/settings/setting.ts'
import { fnSettings } from '../../../src/model/settings/settings.ts'
import { imageVolumesSetting } from '../../../src/model/volumes/volume-settings.ts'
import { isKeptWarm } from '../../../src/rollout/kept.ts'
import { scratchDir } from '../../files.ts'

const dir = scratchDir()

const stamp = { id: 'id', nowMs: 0 }

function create(input: FnInput): Fn {
  return newFn({ ...input, name: 'pay', app_id: 'app', image: 'pay:1' }, stamp)
}

function viaApi(setting: Setting, value: unknown): Fn {
  if (isApiField(setting)) return create({ [fieldNameOf(setting)]: value })
  return create({ annotations: { [annotationKeyOf(setting)]: value } })
}

function fieldsOfFlags(...args: string[]) {
  const command = addFnOptions(new Command().exitOverride().configureOutput({ writeErr() {} }))
  return fnFieldsFrom(command.parse(args, { from: 'user' }).opts())
}

function viaFlag({ name, flag = name, type }: Setting, text: string): Fn {
  const switches: Record<string, string> = { true: `--${name}`, false: `--no-${name}` }
  const asSwitch = type.placeholder === undefined ? switches[text] : undefined
  return create(fieldsOfFlags(asSwitch ?? `--${flag}=${text}`))
}

function viaYaml(setting: Setting, text: string): Fn {
  const file = join(dir, 'func.yaml')
  writeFileSync(file, `${fieldNameOf(setting)}: ${text}\n`)
  const fields = readDocument(file, funcFile, warning => expect.unreachable(warning))
  return create(fnRequest({ name: 'pay', file, dir, fields }, {}, {}))
}

function specOfFn(fn: Fn) {
  const defaults = { concurrency: 1, pauseAfterMs: 50 }
  return specOf(newApp({ name: 'shop' }, stamp), fn, fnSettings(fn.annotations), defaults)
}

/** A text and the value that is stored for it. */
type Sample = readonly [text: string, stored: unknown]

interface Samples {
  /** The first one differs from the default. */
  readonly valid: readonly Sample[]
  readonly invalid: readonly Sample[]
}

const numbers = (...values: number[]) => values.map((value): Sample => [String(value), value])
const texts = (...values: string[]) => values.map((value): Sample => [value, value])
const counts = (min: number, max: number): Samples => ({
  valid: numbers(max, min),
  invalid: [...numbers(min - 1, max + 1, 1.5), ...texts('many')],
})
const durations = (max: string): Samples => ({
  valid: texts(max, '1h30m', '90', '1500ms'),
  invalid: texts(`${max}1s`, '-1s', 'soon'),
})
const words = (...valid: string[]): Samples => ({ valid: texts(...valid), invalid: texts('x y') })

// Older nodes read the stored values, so these must not change.
const samples: Readonly<Record<string, Samples>> = {
  memory: {
    valid: [...numbers(1_048_576, 1), ['256MiB', 256], ['1GiB', 1024]],
    invalid: [...numbers(-1, 1_048_577), ['1025GiB', 1_049_600], ['512KiB', 0.5]],
  },
  timeout: {
    valid: [...numbers(300, 1), ['1m30s', 90]],
    invalid: [...numbers(-1, 301), ['1h', 3600], ['1500ms', 1.5]],
  },
  'idle-timeout': {
    valid: [...numbers(3600, 1), ['0h30m', 1800]],
    invalid: [...numbers(-1, 3601), ['1h30m', 5400]],
  },
  concurrency: counts(1, 1000),
  'min-instances': counts(0, 1000),
  'always-on': { valid: [['true', true]], invalid: texts('maybe') },
  'max-instances': counts(1, 1000),
  cpus: {
    valid: [
      ['0.5', 500],
      ['250m', 250],
      ['2', 2000],
    ],
    invalid: [
      ['-1', -1000],
      ['1025', 1_025_000],
      ['half', 'half'],
    ],
  },
  'stop-timeout': { valid: [...numbers(600, 1), ['1m', 60]], invalid: numbers(0, 601) },
  sticky: { valid: [['true', true]], invalid: texts('maybe') },
  network: words('none', 'host'),
  format: words('cloudevent', 'http-stream', 'http', 'json', 'default'),
  dialect: words('iron', 'fn'),
  pull: words('always', 'missing', 'never'),
  'pause-after-ms': {
    valid: [...numbers(3_600_000, 0, -1), ['1m30s', 90_000]],
    invalid: [...numbers(-2, 3_600_001), ['1h30m', 5_400_000]],
  },
  private: { valid: [['true', true]], invalid: texts('maybe') },
  'open-invoke': { valid: [['true', true]], invalid: texts('maybe') },
  'rate-limit': { valid: texts('100/s', '600/m', '1/h'), invalid: texts('10', '0/s', '1/d') },
  'rate-limit-by': {
    valid: texts('address', 'token', 'header:X-Key'),
    invalid: texts('ip', 'header'),
  },
  'keep-prefix': { valid: [['true', true]], invalid: texts('maybe') },
  compress: { valid: [['true', true]], invalid: texts('maybe') },
  spa: { valid: [['true', true]], invalid: texts('maybe') },
  runtime: words('node', 'embedded'),
  port: { valid: numbers(65_535, 1), invalid: numbers(-1, 65_536) },
  'service-entrypoint': {
    valid: texts('/entry', 'tini -- /entry', 'none'),
    invalid: texts('a && b', '-x'),
  },
  init: { valid: [['false', false]], invalid: texts('maybe') },
  'health-path': words('/healthz', '/'),
  'start-timeout': { valid: [...numbers(600, 1), ['2m', 120]], invalid: numbers(-1, 601) },
  tcp: { valid: texts('5432,25', '65535'), invalid: texts('0', '65536', '80:80', 'db') },
  disk: { valid: [...numbers(2 ** 20, 1), ['2GiB', 2048]], invalid: numbers(-1, 2 ** 20 + 1) },
  user: words('1000:1000', 'www-data'),
  'working-dir': words('/srv', '/'),
  'stop-signal': words('SIGQUIT', 'SIGINT'),
  'container-hostname': words('rabbit', 'Mail.example.com'),
  'pids-limit': counts(1, 2 ** 22),
  ulimits: {
    valid: texts('nofile=1:2,core=0', 'memlock=-1'),
    invalid: texts('nofile=2:1', 'nice=1'),
  },
  tty: { valid: [['true', true]], invalid: texts('maybe') },
  'stdin-open': { valid: [['true', true]], invalid: texts('maybe') },
  'port-variable': { valid: [['false', false]], invalid: texts('maybe') },
  'limit-memory': { valid: [['false', false]], invalid: texts('maybe') },
  tmpfs: { valid: texts('/run,/tmp', '/cache'), invalid: texts('run', '/', '/a/../b', '/proc') },
  'read-only': { valid: [['true', true]], invalid: texts('maybe') },
  'keep-container': { valid: [['true', true]], invalid: texts('maybe') },
  'cap-drop': { valid: texts('ALL', 'cap_setuid,NET_RAW'), invalid: texts('SETUDI') },
  'any-port': { valid: [['true', true]], invalid: texts('maybe') },
  aliases: { valid: texts('db,db.internal', 'a_b'), invalid: texts('localhost', '10.0.0.1') },
  instances: counts(1, 100),
  'health-interval': counts(1, 86_400),
  'health-timeout': counts(1, 3600),
  'health-retries': counts(1, 1000),
  'depends-on': words('db,cache', 'migrate'),
  'ignore-health-of': words('db,cache', 'mail'),
  restart: words('on-failure', 'always'),
  'update-order': words('stop-first', 'start-first'),
  'run-once': { valid: [['true', true]], invalid: texts('maybe') },
  volumes: {
    valid: [...texts('data,/var/lib/app'), ['./files/', 'files']],
    invalid: texts('..', 'a/../b', '/proc/1', 'a,a/b', '/'),
  },
  'named-volumes': {
    valid: texts('a:/a,b:/a/b:ro', 'c:/c'),
    invalid: texts('/a', 'a:b', '../a:/a'),
  },
  'keep-image-volumes': { valid: [['true', true]], invalid: texts('maybe') },
  'volume-size': { valid: [...numbers(102_400, 1), ['2GiB', 2048]], invalid: numbers(-1, 102_401) },
  'volume-failover': { valid: [['true', true]], invalid: texts('maybe') },
  'snapshot-every': {
    valid: texts('1h', '30d', '0 3 * * *'),
    invalid: texts('500ms', '31d', 'often', '61 * * * *', '0 0 30 2 *'),
  },
  'replica-group': { ...words('db', 'cache'), invalid: texts('DB', 'a.b', '5') },
  'primary-check': {
    ...words(':8008/primary', ':80/'),
    invalid: texts('8008', ':8008', ':70000/', ':1/a b'),
  },
  networks: { valid: texts('front,back', 'a_b.c'), invalid: texts('a b', 'a,') },
  outbound: { valid: [['false', false]], invalid: texts('maybe') },
  publish: {
    valid: texts('2222:22,53/udp', '127.0.0.1:8001-8002:80-81'),
    invalid: texts('0:22', '65536:22', '22:22,22:23', 'host:22:22', '22/sctp'),
  },
  'proxy-protocol': { valid: texts('25,587', '22'), invalid: texts('0', '25:25') },
  'publish-idle-timeout': {
    valid: [...numbers(604_800, 1), ['2h', 7200]],
    invalid: numbers(-1, 604_801),
  },
  processes: {
    valid: texts('worker=3,clock=0', 'a=1000'),
    invalid: texts('web=2', 'a=1001', 'a=-1', 'worker'),
  },
  'release-timeout': { valid: [...numbers(86_400, 1), ['1h', 3600]], invalid: numbers(-1, 86_401) },
  async: {
    valid: [
      ['true', true],
      ['false', false],
    ],
    invalid: texts('maybe'),
  },
  'async-methods': { valid: texts('POST,PUT', 'POST'), invalid: texts('post', 'POST,', 'PSOT') },
  'async-status': counts(200, 204),
  attempts: counts(1, 100),
  'retry-delay': durations('1d'),
  'max-retry-delay': durations('1d'),
  'max-running': counts(1, 1000),
  'max-rate': { valid: texts('10/s', '600/m', '1/h'), invalid: texts('10', '0/s', '1.5/s', '1/d') },
  'max-waiting': counts(1, 1_000_000_000),
  'async-timeout': durations('6h'),
  'keep-results': durations('365d'),
  'keep-failed': durations('365d'),
  'on-success': words('mail', 'shop/mail', 'https://example.com/done'),
  'on-failure': words('mail', 'shop/mail', 'https://example.com/failed'),
}

/** Everything from which the server reads settings. */
function effectOf(fn: Fn) {
  const { key: _, ...spec } = specOfFn(fn)
  const processes = readSettings(functionSettings.processes, fn.annotations)
  const access = readSettings(functionSettings.access, fn.annotations)
  return {
    isKeptWarm: isKeptWarm(fn),
    spec,
    processes,
    access,
    volume: readSettings(functionSettings.volume, fn.annotations),
    replicas: readSettings(functionSettings.replicas, fn.annotations),
    published: readSettings(functionSettings.published, fn.annotations),
    responses: readSettings(functionSettings.responses, fn.annotations),
    policy: policyOf(fn.annotations),
  }
}

const manifests = {
  image: undefined,
  function: { version: 1, kind: 'module', entry: 'index.js' },
  directory: { version: 1, kind: 'program', entry: 'run', writable: true },
  service: { kind: 'service', processes: { web: 'a', worker: 'b' } },
} as unknown as Readonly<Record<string, BundleContent['manifest'] | undefined>>

const kinds = Object.keys(manifests)

/** The kinds of code on which a setting alone has an effect, unless that is all. */
const effectiveOn: Readonly<Record<string, readonly string[]>> = {
  format: ['image'],
  pull: ['image'],
  'pause-after-ms': ['image'],
  runtime: ['service'],
  // It needs an image that is a web service.
  port: [],
  'service-entrypoint': [],
  init: [],
  user: [],
  'working-dir': [],
  'stop-signal': [],
  'container-hostname': [],
  'pids-limit': ['function', 'directory', 'service'],
  ulimits: [],
  tty: [],
  'stdin-open': [],
  'port-variable': [],
  'limit-memory': [],
  tmpfs: [],
  'read-only': [],
  'keep-container': [],
  'cap-drop': [],
  'any-port': [],
  aliases: [],
  // The server refuses it where it cannot work.
  instances: ['image', 'function', 'directory', 'service'],
  'health-interval': [],
  'health-timeout': [],
  'health-retries': [],
  restart: [],
  'update-order': ['service'],
  networks: ['image'],
  outbound: ['image'],
  'replica-group': ['service'],
  'primary-check': [],
  'proxy-protocol': [],
  'publish-idle-timeout': [],
  'run-once': [],
  'named-volumes': [],
  'keep-image-volumes': [],
  'depends-on': ['service'],
  'ignore-health-of': ['service'],
  'health-path': ['service'],
  disk: ['directory', 'service'],
  processes: ['service'],
  'release-timeout': ['service'],
  spa: [],
  'volume-size': [],
  'volume-failover': [],
  'snapshot-every': [],
  'rate-limit-by': [],
  'async-methods': [],
  'async-status': [],
}

function warningsOf(kind: string, args: string[], storedArgs: string[] = []): string[] {
  const [sent, stored] = [args, storedArgs].map(one => Object(fieldsOfFlags(...one).annotations))
  return effectWarnings({ app: 'shop', name: 'pay', stored, sent, manifest: manifests[kind] })
}

test.each([
  ['image', '--concurrency=4 --format=json', '', 'concurrency', 'one call at a time'],
  ['image', '--sticky', '--pause-after-ms=5', 'pause-after-ms', 'not paused'],
  ['function', '--no-async', '--async --async-status=200', 'async-status', 'needs async'],
  ['function', '--retry-delay=5s --attempts=1', '', 'retry-delay', 'no retries'],
  ['function', '--retry-delay=5m', '--max-retry-delay=1m', 'retry-delay', 'is shorter'],
  ['service', '--volume-failover', '--volume=data --replica-group=db', 'volume-failover', 'never'],
  ['service', '--processes=wroker=2', '', 'processes', 'no type wroker'],
])('%s: %s over "%s" is warned of', (kind, args, stored, name, reason) => {
  const warnings = warningsOf(kind, args.split(' '), stored.split(' ').filter(Boolean))
  expect(warnings).toEqual([
    expect.stringMatching(new RegExp(`^${name} has no effect: .*${reason}`)),
  ])
})

test('a static site takes --spa and --sticky, but no settings of instances', () => {
  const sent = Object(fieldsOfFlags('--spa', '--sticky', '--min-instances=1').annotations)
  const manifest = { version: 1, kind: 'static' } as const
  expect(effectWarnings({ app: 'shop', name: 'web', stored: {}, sent, manifest })).toEqual([
    'min-instances has no effect: a static site has no instances',
  ])
})

test('settings that work, are removed or were idle before get no warning', () => {
  expect(warningsOf('function', ['--async-status=200'], ['--async'])).toEqual([])
  expect(warningsOf('function', ['--disk='], ['--disk=5'])).toEqual([])
  expect(warningsOf('function', ['--attempts=2'], ['--disk=5'])).toEqual([])
})

test("a CPU limit of 0 in Fn's files means no limit", () => {
  expect(viaYaml(functionSettings.instance.milliCpus, '0')).toEqual(create({}))
})

test('every setting with a flag has samples', () => {
  expect(Object.keys(samples)).toEqual(flagSettings.map(({ name }) => name))
})

const needsImageService = ['any-port', 'named-volumes', 'keep-image-volumes']

/** The function as the server stores it, if its image is a service with a `VOLUME`. */
function asImageService(fn: Fn): Fn {
  const ofImage = { 'fnd.io/commands': '{"web":""}', [imageVolumesSetting]: '{"/data":true}' }
  const annotations: Record<string, string> = { ...fn.annotations, ...ofImage }
  const app = { name: 'shop', services: [], volumes: [] }
  const assigned = assignVolumes(app, [{ ...fn, annotations, setsPaths: false }]).get(fn.name)
  for (const [key, value] of Object.entries(assigned ?? {}))
    if (value !== '') annotations[key] = JSON.stringify(value)
  return { ...fn, annotations }
}

for (const setting of flagSettings) {
  const { valid = [], invalid = [] } = samples[setting.name] ?? {}
  const asStored = (fn: Fn): Fn => {
    if (setting.name === 'keep-container')
      return asImageService({
        ...fn,
        annotations: { ...fn.annotations, 'fnd.io/any-port': 'true' },
      })
    return needsImageService.includes(setting.name) ? asImageService(fn) : fn
  }

  describe(setting.name, () => {
    test.each(valid.map(sample => [...sample]))('%s is stored alike', (text, stored) => {
      const fn = viaApi(setting, stored)
      expect(fn).not.toEqual(create({}))
      expect(viaFlag(setting, String(text))).toEqual(fn)
      expect(viaYaml(setting, String(text))).toEqual(fn)
    })

    test.each(invalid.map(sample => [...sample]))('%s is refused alike', (text, stored) => {
      const name = new RegExp(setting.name.replaceAll('-', '[-_]'))
      expect(() => viaApi(setting, stored)).toThrow(name)
      expect(() => viaFlag(setting, String(text))).toThrow(name)
      // Fn's files name any language there.
      if (setting.name === 'runtime') expect(viaYaml(setting, String(text))).toEqual(create({}))
      else expect(() => viaYaml(setting, String(text))).toThrow(name)
    })

    const flagOf = ([text]: Sample) =>
      setting.type.placeholder === undefined
        ? `--${setting.flag ?? setting.name}`
        : `--${setting.flag ?? setting.name}=${text}`

    test('reaches the server, and is warned of where it does nothing', () => {
      const [sample = ['', '']] = valid
      expect(effectOf(asStored(viaApi(setting, sample[1])))).not.toEqual(
        effectOf(asStored(create({}))),
      )
      const silent = kinds.filter(kind => warningsOf(kind, [flagOf(sample)]).length === 0)
      expect(silent).toEqual([...(effectiveOn[setting.name] ?? kinds)])
    })

    if (setting.type.placeholder !== undefined) {
      test('given twice, keeps both values or warns', () => {
        const warnings: string[] = []
        const command = addFnOptions(new Command())
        warnOfRepeats(command, text => warnings.push(text))
        const [first, last] = valid as [Sample, Sample]
        const options = command.parse([flagOf(first), flagOf(last)], { from: 'user' }).opts()
        const { isList } = setting.type
        const wanted = isList ? `${first[1]},${last[1]}` : last[1]
        expect(create(fnFieldsFrom(options))).toEqual(viaApi(setting, wanted))
        expect(warnings).toEqual(
          isList ? [] : [expect.stringContaining(`--${setting.flag ?? setting.name} is`)],
        )
      })
    }

    test(`a change ${setting.restarts ? 'replaces' : 'keeps'} the instances`, () => {
      const changed = viaApi(setting, valid[0]?.[1])
      // The first published port makes a service one with private ports, which needs new instances.
      const former = setting.name === 'publish' ? viaApi(setting, '222:22') : create({})
      expect(specOfFn(asStored(changed)).key !== specOfFn(asStored(former)).key).toBe(
        setting.restarts,
      )
    })
  })
}

test('a function without settings gets the defaults', () => {
  expect(fieldsOfFlags()).toEqual({})
  expect(specOfFn(create({}))).toMatchObject({
    memoryMb: 128,
    timeoutMs: 30_000,
    idleTimeoutMs: 30_000,
    concurrency: 1,
    instancesMin: 0,
    instancesMax: 10_000,
    network: 'host',
    format: 'http-stream',
    dialect: 'fn',
    pull: 'missing',
    pauseAfterMs: 50,
  })
  expect(policyOf({})).toMatchObject({
    attempts: 3,
    retryDelayMs: 1000,
    retryDelayMsMax: 600_000,
    runningMax: 100,
    waitingMax: 1_000_000,
    keepResultsMs: 86_400_000,
    keepFailedMs: 14 * 86_400_000,
    timeoutMs: undefined,
  })
  expect(policyOf({ 'fnd.io/retry-delay': '"1h"' }).retryDelayMsMax).toBe(3_600_000)
})

test('an empty flag removes its annotation, and a limit of 0 is refused', () => {
  expect(fieldsOfFlags('--on-success=', '--max-instances=')).toEqual({
    annotations: { 'fnd.io/on-success': '', 'fnd.io/max-instances': '' },
  })
  expect(() => fieldsOfFlags('--memory=0')).toThrow('The minimum is 1')
})

test("YAML accepts what Fn's and IronFunctions' tools wrote", () => {
  const { limits, instance } = functionSettings
  expect(viaYaml(limits.timeoutS, '90000000000').timeoutS).toBe(90)
  expect(viaYaml(limits.memoryMb, '0')).toEqual(create({}))
  expect(viaYaml(instance.format, '""')).toEqual(create({}))
})
