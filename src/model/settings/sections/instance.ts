/** The limits of a function, and the settings of its instances. Pure. */

import { type FnFacts, type Reason, readSettings, type Section } from '../setting.ts'
import {
  boolean,
  bundleHash,
  integer,
  mebibytes,
  milliCores,
  millisecondsOrNever,
  oneOf,
  seconds,
  string,
} from '../setting-types.ts'
import { isImageService, isNotImage, service } from './service.ts'

export const formats = ['http-stream', 'http', 'json', 'cloudevent', 'default'] as const

/** Fn's maximum memory for a function. The limit does not apply to services. */
export const functionMemoryMbMax = 8192

export const milliCpusMax = 1_024_000

/** Fields of Fn's function object. The settings of all other sections are annotations. */
export const limits = {
  memoryMb: {
    name: 'memory',
    type: mebibytes(1, 1_048_576),
    default: 128,
    serviceDefault: 512,
    help: 'memory limit of an instance, in MiB or with a unit',
    note: 'It covers all processes of the instance. The kernel kills an instance that exceeds it. Only a service may have more than 8192.',
    restarts: true,
  },
  timeoutS: {
    name: 'timeout',
    type: seconds(1, 300),
    default: 30,
    help: 'time limit of a call, in seconds or with a unit',
    note: 'It runs from when the call gets an instance to the last byte of the response. For a web service it limits [how long a request may stay silent](../topics/services.md#streams-and-long-requests).',
    restarts: false,
  },
  idleTimeoutS: {
    name: 'idle-timeout',
    type: seconds(1, 3600),
    default: 30,
    serviceDefault: 3600,
    help: 'stop an instance that has been idle this long, in seconds or with a unit',
    restarts: false,
  },
} as const satisfies Section

export const instance = {
  concurrency: {
    name: 'concurrency',
    type: integer(1, 1000),
    defaultText: '100 for web services and for fetch and handler modules, otherwise 1',
    help: 'calls that one instance handles at a time',
    note: "The default comes from the bundle's `fnd.json`. Formats other than `http-stream` use 1. A web service may [exceed its default](../topics/services.md#streams-and-long-requests).",
    restarts: true,
    ignoredWhen: formatIsSerial,
  },
  instancesMin: {
    name: 'min-instances',
    type: integer(0, 1000),
    default: 0,
    help: 'instances to keep running on each node, even without calls',
    note: 'They are kept as long as memory is free. It must not exceed `max_instances`.',
    restarts: false,
    ignoredWhen: hasFixedCount,
  },
  isAlwaysOn: {
    name: 'always-on',
    type: boolean,
    default: false,
    serviceDefault: true,
    help: 'keep one instance running in the cluster, even without calls',
    note: 'A deploy that sets `idle_timeout` or `min_instances` does not turn it on. See [Always on](../topics/services.md#always-on).',
    restarts: false,
  },
  instancesMax: {
    name: 'max-instances',
    type: integer(1, 1000),
    defaultText: 'no limit; 1 with a volume',
    help: 'maximum instances on each node; further calls wait',
    restarts: false,
    ignoredWhen: hasFixedCount,
  },
  milliCpus: {
    name: 'cpus',
    type: milliCores(milliCpusMax),
    defaultText: 'no limit',
    help: 'CPU limit of an instance, in cores, such as 0.5',
    note: 'The annotation is in thousandths: 500. See [CPU](../topics/resources.md#cpu).',
    restarts: true,
  },
  stopTimeoutS: {
    name: 'stop-timeout',
    type: seconds(1, 600),
    default: 10,
    help: 'time between SIGTERM and SIGKILL, in seconds or with a unit',
    note: 'See [Stopping](../topics/functions.md#stopping).',
    restarts: false,
  },
  isSticky: {
    name: 'sticky',
    type: boolean,
    default: false,
    help: 'send each visitor to the same instance and version, by a cookie',
    note: 'See [Session affinity](../topics/routing.md#sticky-sessions). Its containers are not paused.',
    restarts: false,
  },
  network: {
    name: 'network',
    type: oneOf('mode', ['host', 'none']),
    default: 'host',
    help: 'network access of an instance',
    note: '`none` has no network, not even loopback, and needs [namespaces](../topics/isolation.md).',
    restarts: true,
  },
  format: {
    name: 'format',
    type: oneOf('format', formats),
    default: 'http-stream',
    help: 'protocol between fnd and a container',
    note: 'Code that a project deploys without an image is stored as `http-stream`.',
    restarts: true,
    ignoredWhen: formatNeedsImage,
  },
  dialect: {
    name: 'dialect',
    type: oneOf('dialect', ['fn', 'iron']),
    default: 'fn',
    help: 'follow Fn or IronFunctions where their older formats differ',
    restarts: true,
  },
  pull: {
    name: 'pull',
    type: oneOf('policy', ['missing', 'always', 'never']),
    default: 'missing',
    help: 'when to pull the image from its registry',
    note: 'See [Pull policies](#pull-policies).',
    restarts: true,
    ignoredWhen: isNotImage,
  },
  pauseAfterMs: {
    name: 'pause-after-ms',
    type: millisecondsOrNever(3_600_000),
    defaultText: "the server's FND_FREEZE_IDLE_MSECS",
    help: 'pause a container that has been idle this long, in ms or with a unit; -1 means never',
    restarts: false,
    ignoredWhen: isNeverPaused,
  },
  layers: {
    name: 'layers',
    type: bundleHash,
    defaultText: 'set by fnd deploy',
    help: "load the image from this bundle in the cluster's files, and never pull it",
    note: 'Changing only `image` or the digest removes it.',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImage,
  },
  digest: {
    name: 'digest',
    type: string('digest', '"sha256:" and 64 hex digits', text =>
      /^sha256:[0-9a-f]{64}$/.test(text),
    ),
    defaultText: 'set by fnd deploy',
    help: 'run exactly this image, wherever its tag points',
    note: 'Changing `image` without changing the digest removes the digest.',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImage,
  },
} as const satisfies Section

function hasFixedCount(facts: FnFacts): Reason {
  const { tcpPorts, opensAnyPort } = readSettings(service, facts.annotations)
  if (opensAnyPort && isImageService(facts)) return 'with any-port, instances sets their number'
  return tcpPorts && 'with private ports, instances sets their number'
}

function formatIsSerial({ kind, annotations }: FnFacts): Reason {
  const { format = 'http-stream', concurrency } = readSettings(instance, annotations)
  // A deploy stores a script in the format `default` as `http-stream`.
  const isAdapted = format === 'default' && kind !== 'image'
  const isIgnored = format !== 'http-stream' && !isAdapted && concurrency !== 1
  return isIgnored && `the format ${format} carries one call at a time`
}

function formatNeedsImage(facts: FnFacts): Reason {
  const { format = '' } = readSettings(instance, facts.annotations)
  return ['http', 'json', 'cloudevent'].includes(format) && isNotImage(facts)
}

function isNeverPaused(facts: FnFacts): Reason {
  const { isSticky } = readSettings(instance, facts.annotations)
  if (isImageService(facts)) return 'web services are not paused'
  return isNotImage(facts) || (isSticky && 'sticky containers are not paused')
}
