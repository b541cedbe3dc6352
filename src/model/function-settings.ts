/**
 * The table of function settings. Flags, YAML fields, validation, the instance spec, the retry
 * policy and docs/reference/function-settings.md derive from it. Pure.
 *
 * To add a setting, add a row to its section, and run `npm run docs`.
 */
// biome-ignore-all lint/style/noExcessiveLinesPerFile: one table describes every setting

import {
  argumentList,
  hostAliases,
  mountTargets,
  namedMounts,
  secretFileMap,
  serviceNames,
} from './container-setting-types.ts'
import { imageVolumeMap, volumeLayout } from './named-volumes/layout.ts'
import type { Annotations } from './objects.ts'
import {
  boolean,
  callerKind,
  commandMap,
  countPerPeriod,
  destination,
  duration,
  headerMap,
  integer,
  mebibytes,
  methodNames,
  milliCores,
  millisecondsOrNever,
  oneOf,
  processCounts,
  rate,
  type SettingType,
  seconds,
  string,
  tcpPorts,
  volumePaths,
} from './setting-types.ts'

export interface Setting {
  /** `max-running` gives `--max-running`, `max_running` in YAML, and `fnd.io/max-running`. */
  readonly name: string
  /** The flag's name, where it differs from `name`. */
  readonly flag?: string
  /** The command version that introduced it. A cluster with an older node refuses it. */
  readonly since: number
  /** The same for values that were added later. */
  readonly valuesSince?: Readonly<Record<string, number>>
  readonly type: SettingType<unknown>
  /** The default, in its stored form. */
  readonly default?: string | number | boolean
  /** What a new web service gets instead of `default`. */
  readonly serviceDefault?: number | boolean
  /** Describes a default that is not a constant. */
  readonly defaultText?: string
  readonly help: string
  /** More detail, for the reference page only. */
  readonly note?: string
  /** Whether a change replaces the function's running instances. */
  readonly restarts: boolean
  /** Set if the setting has no flag, and no YAML field derives from this row. */
  readonly isAnnotationOnly?: true
  /** Finds out whether the function's code or its other settings leave it without effect. */
  readonly ignoredWhen?: (facts: FnFacts) => Reason
}

/** Why a setting has no effect, or a false value if it has one. */
type Reason = string | false | undefined

/** `directory` is a program that was deployed with its directory. */
export type CodeKind = 'image' | 'function' | 'directory' | 'service' | 'static'

export interface FnFacts {
  readonly kind: CodeKind
  readonly annotations: Annotations
  /** The process types of a web service. */
  readonly processTypes: readonly string[]
}

/** The key of a row is the property under which the server reads the setting. */
type Section = Readonly<Record<string, Setting>>

export const formats = ['http-stream', 'http', 'json', 'cloudevent', 'default'] as const
export const volumeMbMax = 102_400
/** Fn's ceiling. It does not bind services. */
export const functionMemoryMbMax = 8192
export const milliCpusMax = 1_024_000

const bundleHash = string('hash', '"sha256-" and 64 hex digits', text =>
  /^sha256-[0-9a-f]{64}$/.test(text),
)

/** Fields of Fn's function object. The settings of all other sections are annotations. */
const limits = {
  memoryMb: {
    name: 'memory',
    since: 1,
    type: mebibytes(1, 1_048_576),
    default: 128,
    serviceDefault: 512,
    help: 'memory limit of an instance, in MiB or with a unit',
    note: 'It covers all processes of the instance. The kernel kills an instance that exceeds it. Only a service may have more than 8192.',
    restarts: true,
  },
  timeoutS: {
    name: 'timeout',
    since: 1,
    type: seconds(1, 300),
    default: 30,
    help: 'time limit of a call, in seconds or with a unit',
    note: 'It runs from when the call gets an instance to the last byte of the response. For a web service it limits [how long a request may stay silent](../topics/services.md#streams-and-long-requests).',
    restarts: false,
  },
  idleTimeoutS: {
    name: 'idle-timeout',
    since: 1,
    type: seconds(1, 3600),
    default: 30,
    serviceDefault: 3600,
    help: 'stop an instance that has been idle this long, in seconds or with a unit',
    restarts: false,
  },
} as const satisfies Section

const instance = {
  concurrency: {
    name: 'concurrency',
    since: 3,
    type: integer(1, 1000),
    defaultText: '100 for web services and for fetch and handler modules, otherwise 1',
    help: 'calls that one instance handles at a time',
    note: "The default comes from the bundle's `fnd.json`. Formats other than `http-stream` use 1. A web service may [exceed its default](../topics/services.md#streams-and-long-requests).",
    restarts: true,
    ignoredWhen: formatIsSerial,
  },
  instancesMin: {
    name: 'min-instances',
    since: 3,
    type: integer(0, 1000),
    default: 0,
    help: 'instances to keep running on each node, even without calls',
    note: 'They are kept as long as memory is free. It must not exceed `max_instances`.',
    restarts: false,
    ignoredWhen: runsOnce,
  },
  isAlwaysOn: {
    name: 'always-on',
    since: 7,
    type: boolean,
    default: false,
    serviceDefault: true,
    help: 'keep one instance running in the cluster, even without calls',
    note: 'A deploy that sets `idle_timeout` or `min_instances` does not turn it on. See [Always on](../topics/services.md#always-on).',
    restarts: false,
  },
  instancesMax: {
    name: 'max-instances',
    since: 3,
    type: integer(1, 1000),
    defaultText: 'no limit; 1 with a volume',
    help: 'maximum instances on each node; further calls wait',
    restarts: false,
    ignoredWhen: runsOnce,
  },
  milliCpus: {
    name: 'cpus',
    since: 5,
    type: milliCores(milliCpusMax),
    defaultText: 'no limit',
    help: 'CPU limit of an instance, in cores, such as 0.5',
    note: 'The annotation is in thousandths: 500. See [CPU](../topics/resources.md#cpu).',
    restarts: true,
  },
  stopTimeoutS: {
    name: 'stop-timeout',
    since: 6,
    type: seconds(1, 600),
    default: 10,
    help: 'time between SIGTERM and SIGKILL, in seconds or with a unit',
    note: 'See [Stopping](../topics/functions.md#stopping).',
    restarts: false,
  },
  isSticky: {
    name: 'sticky',
    since: 6,
    type: boolean,
    default: false,
    help: 'send each visitor to the same instance and version, by a cookie',
    note: 'See [Session affinity](../topics/routing.md#sticky-sessions). Its containers are not paused.',
    restarts: false,
  },
  network: {
    name: 'network',
    since: 3,
    type: oneOf('mode', ['host', 'none']),
    default: 'host',
    help: 'network access of an instance',
    note: '`none` has no network, not even loopback, and needs [namespaces](../topics/isolation.md).',
    restarts: true,
  },
  format: {
    name: 'format',
    since: 3,
    valuesSince: { cloudevent: 5 },
    type: oneOf('format', formats),
    default: 'http-stream',
    help: 'protocol between fnd and a container',
    note: 'Code that a project deploys without an image is stored as `http-stream`.',
    restarts: true,
    ignoredWhen: formatNeedsImage,
  },
  dialect: {
    name: 'dialect',
    since: 3,
    type: oneOf('dialect', ['fn', 'iron']),
    default: 'fn',
    help: 'follow Fn or IronFunctions where their older formats differ',
    restarts: true,
  },
  pull: {
    name: 'pull',
    since: 3,
    type: oneOf('policy', ['missing', 'always', 'never']),
    default: 'missing',
    help: 'when to pull the image from its registry',
    note: 'See [Pull policies](#pull-policies).',
    restarts: true,
    ignoredWhen: isNotImage,
  },
  pauseAfterMs: {
    name: 'pause-after-ms',
    since: 3,
    type: millisecondsOrNever(3_600_000),
    defaultText: "the server's FND_FREEZE_IDLE_MSECS",
    help: 'pause a container that has been idle this long, in ms or with a unit; -1 means never',
    restarts: false,
    ignoredWhen: isNeverPaused,
  },
  layers: {
    name: 'layers',
    since: 8,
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
    since: 3,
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

/** The gateway applies these to a request before it becomes a call. */
const access = {
  isPrivate: {
    name: 'private',
    since: 6,
    type: boolean,
    default: false,
    help: "require a token or the app's invoke key for every call",
    note: 'See [Private functions](../topics/access.md#private-functions). `--prune` keeps it.',
    restarts: false,
  },
  rateLimit: {
    name: 'rate-limit',
    since: 6,
    type: countPerPeriod,
    defaultText: 'no limit',
    help: 'requests to accept, such as 100/s or 600/m; further ones get 429',
    restarts: false,
  },
  rateLimitBy: {
    name: 'rate-limit-by',
    since: 6,
    type: callerKind,
    defaultText: 'all callers share it',
    help: 'give each address, token or header:<name> its own --rate-limit',
    restarts: false,
    ignoredWhen: hasNoRateLimit,
  },
} as const satisfies Section

const responses = {
  keepsPrefix: {
    name: 'keep-prefix',
    since: 8,
    type: boolean,
    default: false,
    help: 'pass on the path of --host or --path, such as /api',
    note: 'See [Prefixes](../topics/routing.md#prefixes).',
    restarts: false,
  },
  isCompressed: {
    name: 'compress',
    since: 7,
    type: boolean,
    default: false,
    help: 'compress text responses with brotli or gzip',
    note: 'See [Compression](../topics/routing.md#compression).',
    restarts: false,
    ignoredWhen: isPrecompressed,
  },
  isSpa: {
    name: 'spa',
    since: 7,
    type: boolean,
    default: false,
    help: "serve a static site's index.html for pages that have no file",
    note: 'See [Static sites](../topics/static-sites.md#paths).',
    restarts: false,
    ignoredWhen: isNotStatic,
  },
} as const satisfies Section

/** These apply to web services only. */
const service = {
  runtime: {
    name: 'runtime',
    since: 6,
    type: oneOf('runtime', ['embedded', 'node']),
    default: 'embedded',
    help: "what runs a web service's JavaScript: fnd's own runtime, or the host's Node",
    note: "In the YAML of a function or an image, the field names Fn's language instead.",
    restarts: true,
    ignoredWhen: hasOwnRuntime,
  },
  commands: {
    name: 'commands',
    since: 8,
    type: commandMap,
    defaultText: 'set by fnd deploy',
    help: 'run the image as a web service with these process types',
    note: "An empty command is the image's own. See [Containers](../topics/containers.md#commands).",
    restarts: true,
    isAnnotationOnly: true,
  },
  port: {
    name: 'port',
    since: 8,
    type: { ...integer(1, 65_535), placeholder: 'port' },
    defaultText: 'detected',
    help: 'port on which an image serves HTTP',
    note: 'See [Containers](../topics/containers.md#the-port).',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  entrypoint: {
    // In YAML, `entrypoint` belongs to Fn's builds.
    name: 'service-entrypoint',
    flag: 'entrypoint',
    since: 9,
    type: string('command', 'words without quotes or operators, or "none"', text =>
      /^[\w./][\w ./:=@%+,-]{0,255}$/.test(text),
    ),
    defaultText: "the image's, if it has a CMD",
    help: 'program that gets each command of an image as its arguments, or none',
    note: 'See [Containers](../topics/containers.md#commands).',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  hasInit: {
    name: 'init',
    since: 9,
    type: boolean,
    default: true,
    help: "run an init as PID 1 of a web service's container",
    note: 'See [Containers](../topics/containers.md#signals-and-pid-1).',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  healthPath: {
    name: 'health-path',
    since: 6,
    type: string('path', 'a path such as /healthz', text => /^\/[!-~]{0,255}$/.test(text)),
    help: 'path at which a web service must respond with 2xx, at its start and from then on',
    restarts: true,
    ignoredWhen: isNotService,
  },
  startTimeoutS: {
    name: 'start-timeout',
    since: 6,
    type: seconds(1, 600),
    default: 60,
    help: 'time that a web service has for its first response, in seconds or with a unit',
    restarts: false,
    ignoredWhen: isNotService,
  },
  tcpPorts: {
    name: 'tcp',
    since: 8,
    type: tcpPorts,
    help: "give this port of a service a private address for the app's other services",
    note: 'See [Private ports](../topics/databases.md). In YAML, it is a list.',
    restarts: true,
  },
  diskMb: {
    name: 'disk',
    since: 6,
    type: mebibytes(1, 2 ** 20),
    default: 256,
    help: 'size limit of what an instance of a web service writes, in MiB or with a unit',
    restarts: true,
    ignoredWhen: hasNoDirectory,
  },
  args: {
    name: 'args',
    since: 10,
    type: argumentList,
    help: "replace the image's CMD with exactly these arguments",
    note: 'In YAML, it is the list `args`.',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  entrypointArgs: {
    name: 'entrypoint-args',
    since: 10,
    type: argumentList,
    help: "replace the image's ENTRYPOINT with exactly these words, and drop its CMD",
    note: 'In YAML, it is the list `entrypoint_args`.',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  user: {
    name: 'user',
    since: 10,
    type: string('user', 'a user or user:group, by name or number', text =>
      /^[\w.$-]{1,64}(:[\w.$-]{1,64})?$/.test(text),
    ),
    defaultText: "the image's",
    help: "user as which a service's containers run",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  workingDir: {
    name: 'working-dir',
    since: 10,
    type: string('path', 'an absolute path', text => /^\/\P{Cc}{0,255}$/u.test(text)),
    defaultText: "the image's",
    help: "directory in which a service's containers start",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  stopSignal: {
    name: 'stop-signal',
    since: 10,
    type: string('signal', 'the name of a signal, such as SIGQUIT', text =>
      /^SIG(HUP|INT|QUIT|ABRT|KILL|USR[12]|TERM|WINCH|PWR)$/.test(text),
    ),
    defaultText: "the image's",
    help: 'signal that stops the main process of an image',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  setsPort: {
    name: 'port-variable',
    since: 10,
    type: boolean,
    default: true,
    help: "set PORT in a service's container",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  limitsMemory: {
    name: 'limit-memory',
    since: 10,
    type: boolean,
    default: true,
    help: "hold a service's containers to --memory",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  tmpfs: {
    name: 'tmpfs',
    since: 10,
    type: mountTargets,
    help: "mount an empty directory in memory at this path of a service's containers",
    note: 'In YAML, it is a list.',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  files: {
    name: 'files',
    since: 10,
    type: bundleHash,
    defaultText: 'set by fnd deploy',
    help: "mount the files of this bundle in a service's containers",
    note: 'In YAML, `files` lists them.',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  imageVolumes: {
    name: 'image-volumes',
    since: 10,
    type: imageVolumeMap,
    defaultText: 'set by fnd deploy',
    help: 'for --keep-image-volumes: each VOLUME of the image, with false if files are mounted there',
    restarts: true,
    isAnnotationOnly: true,
  },
  secretFiles: {
    name: 'secret-files',
    since: 10,
    type: secretFileMap,
    help: "give these secrets to a service's containers as files instead of variables",
    note: 'In YAML, it is the map `secret_files`.',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  opensAnyPort: {
    name: 'any-port',
    since: 10,
    type: boolean,
    default: false,
    help: "let the app's other services reach every TCP port of this one by its name",
    note: 'See [Any port](../topics/databases.md#any-port).',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  aliases: {
    name: 'aliases',
    since: 10,
    type: hostAliases,
    help: 'further name by which the app reaches this service',
    note: 'In YAML, it is a list.',
    restarts: false,
    ignoredWhen: isNotImageService,
  },
  instanceCount: {
    name: 'instances',
    since: 10,
    type: integer(1, 100),
    default: 1,
    help: 'with --any-port, how many instances run in the cluster',
    note: 'They share one node.',
    restarts: false,
    ignoredWhen: lacksAnyPort,
  },
  healthCommand: {
    name: 'health-command',
    since: 10,
    type: argumentList,
    help: "command that must succeed in a service's container, at its start and from then on",
    note: 'In YAML, `health_command` is a list, or a line for a shell. See [Health checks](../topics/services.md#a-health-command).',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  healthIntervalS: {
    name: 'health-interval',
    since: 10,
    type: seconds(1, 86_400),
    default: 30,
    help: 'time between two runs of the health command, in seconds or with a unit',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  healthTimeoutS: {
    name: 'health-timeout',
    since: 10,
    type: seconds(1, 3600),
    default: 30,
    help: 'time limit of the health command, in seconds or with a unit',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  healthRetries: {
    name: 'health-retries',
    since: 10,
    type: integer(1, 1000),
    default: 3,
    help: 'failures of the health command in a row after which an instance is replaced',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  dependsOn: {
    name: 'depends-on',
    since: 10,
    type: serviceNames,
    help: 'start after this service of the app, and stop before it',
    note: 'See [Order](../topics/services.md#order). In YAML, it is a list.',
    restarts: false,
    ignoredWhen: isNotService,
  },
  isOneShot: {
    name: 'run-once',
    since: 10,
    type: boolean,
    default: false,
    help: 'run the service to its end at each deploy, instead of keeping it running',
    note: 'See [A service that runs once](../topics/services.md#a-service-that-runs-once).',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
} as const satisfies Section

const volume = {
  paths: {
    name: 'volumes',
    flag: 'volume',
    since: 7,
    type: volumePaths,
    help: 'keep the files in this directory, which is relative to the project or absolute',
    note: 'See [Volumes](../topics/volumes.md). In YAML, it is a list.',
    restarts: true,
  },
  namedMounts: {
    name: 'named-volumes',
    since: 10,
    type: namedMounts,
    help: 'mount a volume of the app, which other services can mount too',
    note: 'See [Volumes](../topics/volumes.md#named-and-shared-volumes). In YAML, it is a list.',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  keepsImageVolumes: {
    name: 'keep-image-volumes',
    since: 10,
    type: boolean,
    default: false,
    help: 'keep each VOLUME of the image at which nothing else is mounted',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  layout: {
    name: 'volume-layout',
    since: 10,
    type: volumeLayout,
    defaultText: 'set by the server',
    help: "where a service's named volumes are stored",
    restarts: true,
    isAnnotationOnly: true,
  },
  sizeMb: {
    name: 'volume-size',
    since: 7,
    type: mebibytes(1, volumeMbMax),
    default: 10_240,
    help: 'size limit of all --volume directories together, in MiB or with a unit',
    restarts: false,
    ignoredWhen: hasNoVolume,
  },
  failsOver: {
    name: 'volume-failover',
    since: 7,
    type: boolean,
    default: false,
    help: "if the volume's node is lost, go on from the last snapshot without asking",
    note: 'See [Losing a node](../topics/recovery.md#losing-a-node).',
    restarts: false,
    ignoredWhen: hasNoVolume,
  },
} as const satisfies Section

const processes = {
  counts: {
    name: 'processes',
    since: 6,
    type: processCounts,
    defaultText: '1 of each type',
    help: "how many processes of a Procfile's other types run in the cluster",
    note: '`fnd fns scale` changes single counts. In YAML, it can be a map.',
    restarts: false,
    ignoredWhen: lacksProcessType,
  },
  stoppedMs: {
    name: 'stopped-at',
    since: 8,
    type: integer(0, 9_999_999_999_999),
    defaultText: 'not stopped',
    help: 'when the function was stopped, in milliseconds since 1970',
    note: '`fnd stop` sets it. `--prune` keeps it, and `fnd export` omits it.',
    restarts: false,
    isAnnotationOnly: true,
  },
  releaseTimeoutS: {
    name: 'release-timeout',
    since: 6,
    type: seconds(1, 86_400),
    default: 600,
    help: "time limit of a Procfile's release command, in seconds or with a unit",
    restarts: false,
    ignoredWhen: isNotService,
  },
} as const satisfies Section

const queue = {
  isAsync: {
    name: 'async',
    since: 5,
    type: boolean,
    default: false,
    help: 'queue every call that arrives at a trigger, and respond with 202',
    note: 'In YAML, `type: async` means the same.',
    // Instances see it in FN_TYPE.
    restarts: true,
  },
  asyncMethods: {
    name: 'async-methods',
    since: 6,
    type: methodNames,
    defaultText: 'all',
    help: 'with --async, queue only these methods; others reach the function directly',
    restarts: false,
    ignoredWhen: isNotAsync,
  },
  asyncStatus: {
    name: 'async-status',
    since: 6,
    type: { ...integer(200, 204), placeholder: 'status' },
    default: 202,
    help: 'with --async, the status that acknowledges a call; only 202 has a body',
    restarts: false,
    ignoredWhen: isNotAsync,
  },
  attempts: {
    name: 'attempts',
    since: 5,
    type: integer(1, 100),
    default: 3,
    help: 'attempts before a queued call counts as failed',
    restarts: false,
  },
  retryDelayMs: {
    name: 'retry-delay',
    since: 5,
    type: duration('0s', '1d'),
    default: '1s',
    help: 'delay before the first retry; it doubles with each retry',
    note: 'Jitter shortens each delay by up to a quarter.',
    restarts: false,
    ignoredWhen: delayIsNeverUsed,
  },
  retryDelayMsMax: {
    name: 'max-retry-delay',
    since: 5,
    type: duration('0s', '1d'),
    default: '10m',
    help: 'maximum delay between retries',
    note: 'If it is not set and `retry_delay` is longer than the default, that is the maximum.',
    restarts: false,
    ignoredWhen: hasNoRetries,
  },
  runningMax: {
    name: 'max-running',
    since: 5,
    type: integer(1, 1000),
    default: 100,
    help: 'queued calls that may run at once in the cluster',
    restarts: false,
  },
  startIntervalMs: {
    name: 'max-rate',
    since: 6,
    type: rate,
    defaultText: 'no limit',
    help: 'pace at which queued calls start in the cluster, such as 10/s; the others wait',
    note: 'See [Pacing](../topics/queue.md#pacing).',
    restarts: false,
  },
  isPaused: {
    name: 'paused',
    since: 6,
    type: boolean,
    default: false,
    help: 'accept queued calls, but start none',
    note: '`fnd calls pause` sets it. `--prune` keeps it, and `fnd export` omits it.',
    restarts: false,
    isAnnotationOnly: true,
  },
  waitingMax: {
    name: 'max-waiting',
    since: 5,
    type: integer(1, 1_000_000_000),
    default: 1_000_000,
    help: 'unfinished calls that the queue holds; further calls get 429',
    restarts: false,
  },
  timeoutMs: {
    name: 'async-timeout',
    since: 5,
    type: duration('1s', '6h'),
    defaultText: "the function's timeout",
    help: 'time limit of one attempt, up to 6h',
    restarts: false,
  },
  keepResultsMs: {
    name: 'keep-results',
    since: 5,
    type: duration('0s', '365d'),
    default: '1d',
    help: 'how long to keep successful and cancelled calls',
    note: 'They are dropped earlier when the queue needs space.',
    restarts: false,
  },
  keepFailedMs: {
    name: 'keep-failed',
    since: 5,
    type: duration('0s', '365d'),
    default: '14d',
    help: 'how long to keep failed calls',
    note: 'They are never dropped earlier. A queue over half full does not keep their responses.',
    restarts: false,
  },
  onSuccess: {
    name: 'on-success',
    since: 5,
    type: destination,
    help: 'send the response body of each successful call to this function or URL',
    restarts: false,
  },
  onFailure: {
    name: 'on-failure',
    since: 5,
    type: destination,
    help: 'send the request body of each failed call to this function or URL',
    restarts: false,
  },
} as const satisfies Section

/** The fields of an API v1 route that a function of API v2 lacks. v1-route.ts maps them. */
const route = {
  path: {
    name: 'route',
    since: 5,
    type: string('path', 'a path of at most 4096 characters', text =>
      /^\/\P{Cc}{0,4095}$/u.test(text),
    ),
    help: 'marks the function as the API v1 route with this path',
    note: 'The `timeout` of a route may be up to 86400 s.',
    restarts: true,
    isAnnotationOnly: true,
  },
  headers: {
    name: 'headers',
    since: 5,
    type: headerMap,
    help: 'headers to add to responses under `/r/`',
    restarts: false,
    isAnnotationOnly: true,
  },
  jwtKey: {
    name: 'jwt-key',
    since: 5,
    type: string('key', 'a string of at most 4096 characters', text => text.length <= 4096),
    help: 'every call needs a JWT signed with this key',
    restarts: false,
    isAnnotationOnly: true,
  },
  tmpMb: {
    name: 'tmpfs-size',
    since: 5,
    type: mebibytes(1, 2 ** 20),
    help: "size of a container's `/tmp`",
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImage,
  },
  // It has no `ignoredWhen`, because every route of IronFunctions sets it, whatever its format.
  hotInstancesMax: {
    name: 'max-concurrency',
    since: 5,
    type: integer(1, 2 ** 31 - 1),
    help: 'maximum number of instances on one node, as in IronFunctions',
    note: 'It is ignored if the format is `default` or `max_instances` is set.',
    restarts: false,
    isAnnotationOnly: true,
  },
} as const satisfies Section

export const functionSettings = {
  limits,
  instance,
  access,
  responses,
  service,
  volume,
  processes,
  queue,
  route,
}

type Sections = typeof functionSettings

/** The union of all rows, from which the types of flags and YAML fields derive. */
export type SettingRow = { [S in keyof Sections]: Sections[S][keyof Sections[S]] }[keyof Sections]

/** The value of a setting in the API and in the store. */
export type StoredValue<S extends Setting> = NonNullable<ReturnType<S['type']['parse']>>

type ReadValue<S extends Setting> = NonNullable<ReturnType<S['type']['read']>>

/** The settings of a section that a function has set. */
export type SettingValues<S extends Section> = { readonly [K in keyof S]?: ReadValue<S[K]> }

/** All settings of a section. Those without a constant default may be undefined. */
export type SettingsWithDefaults<S extends Section> = {
  readonly [K in keyof S]: ReadValue<S[K]> | (S[K] extends { default: unknown } ? never : undefined)
}

export const allSettings: readonly Setting[] = Object.values(functionSettings).flatMap(
  (section: Section) => Object.values(section),
)

/** The settings that have a flag and a YAML field. */
export const flagSettings = allSettings.filter(setting => !setting.isAnnotationOnly)

/** Whether the API has the setting as a field of the function rather than as an annotation. */
export function isApiField(setting: Setting): boolean {
  return Object.values<Setting>(limits).includes(setting)
}

export function annotationKeyOf({ name }: Setting): string {
  return `fnd.io/${name}`
}

/** The name in YAML, and in the API if `isApiField`. */
export function fieldNameOf({ name }: Setting): string {
  return name.replaceAll('-', '_')
}

/** Reads the settings of a section from annotations. Unset ones are left out. */
export function readSettings<S extends Section>(
  section: S,
  annotations: Annotations,
): SettingValues<S> {
  const values: Record<string, unknown> = {}
  for (const [property, setting] of Object.entries(section)) {
    const stored: unknown = JSON.parse(annotations[annotationKeyOf(setting)] ?? 'null')
    const value = stored === null ? undefined : setting.type.read(stored)
    if (value !== undefined) values[property] = value
  }
  return values as SettingValues<S>
}

export function defaultsOf<S extends Section>(section: S): SettingsWithDefaults<S> {
  const entries = Object.entries(section).map(([property, setting]) => [
    property,
    setting.default === undefined ? undefined : setting.type.read(setting.default),
  ])
  return Object.fromEntries(entries)
}

export function ineffectiveSettings(facts: FnFacts): { setting: Setting; reason: string }[] {
  return allSettings.flatMap(setting => {
    if (facts.annotations[annotationKeyOf(setting)] === undefined) return []
    const reason = needsInstances(setting, facts) || setting.ignoredWhen?.(facts)
    return reason ? [{ setting, reason }] : []
  })
}

function isNotImage({ kind }: FnFacts): Reason {
  return kind !== 'image' && 'it applies only to images'
}

function isImageService({ kind, annotations }: FnFacts): boolean {
  return kind === 'image' && annotationKeyOf(service.commands) in annotations
}

function isNotService(facts: FnFacts): Reason {
  return facts.kind !== 'service' && !isImageService(facts) && 'it applies only to web services'
}

function isNotImageService(facts: FnFacts): Reason {
  return isNotImage(facts) || isNotService(facts)
}

function hasOwnRuntime(facts: FnFacts): Reason {
  return isNotService(facts) || (facts.kind === 'image' && 'an image brings its own runtime')
}

function runsOnce(facts: FnFacts): Reason {
  const { tcpPorts, opensAnyPort } = readSettings(service, facts.annotations)
  if (opensAnyPort && isImageService(facts)) return 'with any-port, instances sets their number'
  return tcpPorts && 'a service with private ports runs once'
}

function lacksAnyPort(facts: FnFacts): Reason {
  const { opensAnyPort } = readSettings(service, facts.annotations)
  return isNotImageService(facts) || (!opensAnyPort && 'it needs any-port')
}

function isNotStatic({ kind }: FnFacts): Reason {
  return kind !== 'static' && 'it applies only to static sites'
}

function isPrecompressed({ kind }: FnFacts): Reason {
  return kind === 'static' && 'a static site is always compressed'
}

function needsInstances(setting: Setting, { kind }: FnFacts): Reason {
  const isOfInstances = Object.values<Setting>({ ...instance, ...volume }).includes(setting)
  // Its cookie also keeps a visitor on one version.
  if (!isOfInstances || setting === instance.isSticky) return false
  return kind === 'static' && 'a static site has no instances'
}

function hasNoDirectory(facts: FnFacts): Reason {
  if (!isNotService(facts) || facts.kind === 'directory') return false
  return 'it applies only to web services, and to programs that are deployed with their directory'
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

function hasNoVolume({ annotations }: FnFacts): Reason {
  const { paths, namedMounts, keepsImageVolumes } = readSettings(volume, annotations)
  return !(paths || namedMounts || keepsImageVolumes) && 'it needs a volume'
}

function hasNoRateLimit({ annotations }: FnFacts): Reason {
  return !readSettings(access, annotations).rateLimit && 'it needs rate-limit'
}

function lacksProcessType(facts: FnFacts): Reason {
  const { counts = [] } = readSettings(processes, facts.annotations)
  const { commands = {} } = readSettings(service, facts.annotations)
  const types = facts.kind === 'image' ? Object.keys(commands) : facts.processTypes
  const [type] = [...counts].find(([one, count]) => count > 0 && !types.includes(one)) ?? []
  return isNotService(facts) || (type && `the Procfile has no type ${type}`)
}

function isNotAsync({ annotations }: FnFacts): Reason {
  return !readSettings(queue, annotations).isAsync && 'it needs async'
}

function hasNoRetries({ annotations }: FnFacts): Reason {
  return readSettings(queue, annotations).attempts === 1 && 'with attempts 1 there are no retries'
}

function delayIsNeverUsed(facts: FnFacts): Reason {
  const { retryDelayMs = 0, retryDelayMsMax = Infinity } = readSettings(queue, facts.annotations)
  return hasNoRetries(facts) || (retryDelayMs > retryDelayMsMax && 'max-retry-delay is shorter')
}
