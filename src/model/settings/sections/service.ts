/** The settings of web services. Pure. */

import { fileModeMap } from '../../images/file-modes.ts'
import { imageVolumeMap } from '../../named-volumes/layout.ts'
import { capabilityList } from '../../services/capabilities.ts'
import { ulimitList } from '../../services/ulimits.ts'
import {
  argumentList,
  hostAliases,
  mountTargets,
  secretFileMap,
  serviceNames,
  tmpfsOptionMap,
} from '../container-setting-types.ts'
import {
  annotationKeyOf,
  type FnFacts,
  type Reason,
  readSettings,
  type Section,
} from '../setting.ts'
import {
  boolean,
  bundleHash,
  commandMap,
  integer,
  mebibytes,
  oneOf,
  seconds,
  string,
  tcpPorts,
} from '../setting-types.ts'

/** The highest `pid_max` of Linux. */
export const pidsLimitMax = 2 ** 22

/** The settings of web services. Few of them apply to functions too. */
export const service = {
  runtime: {
    name: 'runtime',
    type: oneOf('runtime', ['embedded', 'node']),
    default: 'embedded',
    help: "what runs the JavaScript of a function or a web service: fnd's own runtime, or the host's Node",
    note: "A new service that starts Node [gets `node`](../topics/services.md#runtimes) if the nodes have it. In the YAML of a function or an image, the field names Fn's language instead, so a function needs [the annotation](../topics/functions.md#running-on-node).",
    restarts: true,
    ignoredWhen: hasOwnRuntime,
  },
  commands: {
    name: 'commands',
    type: commandMap,
    defaultText: 'set by fnd deploy',
    help: 'run the image as a web service with these process types',
    note: "An empty command is the image's own. See [Containers](../topics/containers.md#commands).",
    restarts: true,
    isAnnotationOnly: true,
  },
  port: {
    name: 'port',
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
    type: boolean,
    default: true,
    help: "run an init as PID 1 of a web service's container",
    note: 'See [Containers](../topics/containers.md#signals-and-pid-1).',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  healthPath: {
    name: 'health-path',
    type: string('path', 'a path such as /healthz', text => /^\/[!-~]{0,255}$/.test(text)),
    help: 'path at which a web service must respond with 2xx, at its start and from then on',
    restarts: true,
    ignoredWhen: isNotService,
  },
  startTimeoutS: {
    name: 'start-timeout',
    type: seconds(1, 600),
    default: 60,
    help: 'time that a web service has for its first response, or a function (by default 10) to start, in seconds or with a unit',
    restarts: false,
  },
  tcpPorts: {
    name: 'tcp',
    type: tcpPorts,
    help: "give this port of a service a private address for the app's other services",
    note: 'See [Private ports](../topics/databases.md). In YAML, it is a list.',
    restarts: true,
  },
  diskMb: {
    name: 'disk',
    type: mebibytes(1, 2 ** 20),
    default: 256,
    help: 'size limit of what an instance of a web service writes, in MiB or with a unit',
    restarts: true,
    ignoredWhen: hasNoDirectory,
  },
  args: {
    name: 'args',
    type: argumentList,
    help: "replace the image's CMD with exactly these arguments",
    note: 'In YAML, it is the list `args`.',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  entrypointArgs: {
    name: 'entrypoint-args',
    type: argumentList,
    help: "replace the image's ENTRYPOINT with exactly these words, and drop its CMD",
    note: 'In YAML, it is the list `entrypoint_args`.',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  user: {
    name: 'user',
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
    type: string('path', 'an absolute path', text => /^\/\P{Cc}{0,255}$/u.test(text)),
    defaultText: "the image's",
    help: "directory in which a service's containers start",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  stopSignal: {
    name: 'stop-signal',
    type: string('signal', 'the name of a signal, such as SIGQUIT', text =>
      /^SIG(HUP|INT|QUIT|ABRT|KILL|USR[12]|TERM|WINCH|PWR)$/.test(text),
    ),
    defaultText: "the image's",
    help: 'signal that stops the main process of an image',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  hostName: {
    name: 'container-hostname',
    type: string('name', 'up to 64 letters, digits, _, . and -', text =>
      /^\w[\w.-]{0,63}$/.test(text),
    ),
    defaultText: 'fnd-NAME if it holds state',
    help: "host name that a service's container has, and that its app resolves",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  pidsLimit: {
    name: 'pids-limit',
    type: integer(1, pidsLimitMax),
    defaultText: '1024, or 4096 for a web service',
    note: 'See [Limits](../topics/isolation.md#processes-and-threads).',
    help: "processes and threads of an instance, up to the node's maximum",
    restarts: true,
    ignoredWhen: hasNoOwnPidsLimit,
  },
  ulimits: {
    name: 'ulimits',
    type: ulimitList,
    note: 'See [Containers](../topics/containers.md#processes-and-ulimits). In YAML, it is a list.',
    help: "resource limit of a service's container, up to the node's maximum",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  hasTerminal: {
    name: 'tty',
    type: boolean,
    default: false,
    help: "give a service's container a terminal",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  keepsStdinOpen: {
    name: 'stdin-open',
    type: boolean,
    default: false,
    help: "keep the standard input of a service's container open",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  unsetVariables: {
    name: 'unset-variables',
    type: argumentList,
    note: 'In YAML, it is the list `unset_variables`.',
    isAnnotationOnly: true,
    help: 'remove these variables of the image, unless config or a secret sets them',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  setsPort: {
    name: 'port-variable',
    type: boolean,
    default: true,
    help: "set PORT in a service's container",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  limitsMemory: {
    name: 'limit-memory',
    type: boolean,
    default: true,
    help: "hold a service's containers to --memory",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  tmpfs: {
    name: 'tmpfs',
    type: mountTargets,
    help: "mount an empty directory in memory at this path of a service's containers",
    note: 'In YAML, it is a list.',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  tmpfsOptions: {
    name: 'tmpfs-options',
    since: 13,
    type: tmpfsOptionMap,
    defaultText: 'exec,mode=1777',
    help: 'mount options for the paths in tmpfs, as in Docker',
    note: 'In YAML, it is the map `tmpfs_options`.',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  isReadOnly: {
    name: 'read-only',
    since: 13,
    type: boolean,
    default: false,
    help: "let a service's containers write only to their mounts",
    note: 'See [Privileges](../topics/containers.md#privileges).',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  keepsContainer: {
    name: 'keep-container',
    since: 13,
    type: boolean,
    default: false,
    help: "with --any-port: start the same container again, until the service's definition changes",
    note: 'A Compose deploy turns it on. See [Restarts](../topics/compose.md#the-same-container).',
    restarts: false,
    ignoredWhen: isNotImageService,
  },
  droppedCapabilities: {
    name: 'cap-drop',
    since: 13,
    type: capabilityList,
    help: "take this capability, or ALL, from a service's containers",
    note: 'See [Privileges](../topics/containers.md#privileges). In YAML, it is a list.',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  files: {
    name: 'files',
    type: bundleHash,
    defaultText: 'set by fnd deploy',
    help: "mount the files of this bundle in a service's containers",
    note: 'In YAML, `files` lists them.',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  fileModes: {
    name: 'file-modes',
    type: fileModeMap,
    help: 'modes and owners of mounted files and secret files',
    note: 'In YAML, it is the map `file_modes`. See [Containers](../topics/containers.md#modes-and-owners).',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  imageVolumes: {
    name: 'image-volumes',
    type: imageVolumeMap,
    defaultText: 'set by fnd deploy',
    help: 'for --keep-image-volumes: each VOLUME of the image, with false if files are mounted there',
    restarts: true,
    isAnnotationOnly: true,
  },
  secretFiles: {
    name: 'secret-files',
    type: secretFileMap,
    help: "give these secrets to a service's containers as files instead of variables",
    note: 'In YAML, it is the map `secret_files`.',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  opensAnyPort: {
    name: 'any-port',
    type: boolean,
    default: false,
    help: "let the app's other services reach every TCP port of this one by its name",
    note: 'See [Any port](../topics/databases.md#any-port).',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  aliases: {
    name: 'aliases',
    type: hostAliases,
    help: 'further name by which the app reaches this service',
    note: 'In YAML, it is a list.',
    restarts: false,
    ignoredWhen: isNotImageService,
  },
  instanceCount: {
    name: 'instances',
    type: integer(1, 100),
    defaultText: 'follows the load; 1 with private ports',
    help: 'exact number of instances of a web service, spread over the nodes',
    note: 'See [How many copies run](../topics/services.md#how-many-copies-run).',
    restarts: false,
  },
  healthCommand: {
    name: 'health-command',
    type: argumentList,
    help: "command that must succeed in a service's container, at its start and from then on",
    note: 'In YAML, `health_command` is a list, or a line for a shell. See [Health checks](../topics/services.md#a-health-command).',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  healthIntervalS: {
    name: 'health-interval',
    type: seconds(1, 86_400),
    default: 30,
    help: 'time between two health checks, in seconds or with a unit; a health path has 5 s unless this is set',
    restarts: true,
    ignoredWhen: lacksHealthCheck,
  },
  healthTimeoutS: {
    name: 'health-timeout',
    type: seconds(1, 3600),
    default: 30,
    help: 'time limit of a health check, in seconds or with a unit; a health path has 10 s unless this is set',
    restarts: true,
    ignoredWhen: lacksHealthCheck,
  },
  healthRetries: {
    name: 'health-retries',
    type: integer(1, 1000),
    default: 3,
    help: 'failed health checks in a row after which an instance is replaced',
    restarts: true,
    ignoredWhen: lacksHealthCheck,
  },
  dependsOn: {
    name: 'depends-on',
    type: serviceNames,
    help: 'start after this service of the app, and stop before it',
    note: 'See [Order](../topics/services.md#order). In YAML, it is a list.',
    restarts: false,
    ignoredWhen: isNotService,
  },
  ignoresHealthOf: {
    name: 'ignore-health-of',
    type: serviceNames,
    help: 'wait only briefly for the health of this service in depends-on',
    note: 'See [Order](../topics/services.md#order). In YAML, it is a list.',
    restarts: false,
    ignoredWhen: isNotService,
  },
  restart: {
    name: 'restart',
    type: oneOf('policy', ['always', 'on-failure']),
    default: 'always',
    help: 'with --any-port, on-failure lets a service finish by exiting with 0',
    note: 'See [A service that finishes](../topics/services.md#a-service-that-finishes).',
    restarts: false,
    ignoredWhen: lacksAnyPort,
  },
  updateOrder: {
    name: 'update-order',
    type: oneOf('order', ['start-first', 'stop-first']),
    default: 'start-first',
    help: "with stop-first, a service's old instances exit before its new ones start",
    note: 'See [A service that must not run twice](../topics/deploys.md#a-service-that-must-not-run-twice).',
    restarts: false,
    ignoredWhen: isNotService,
  },
  runsOnce: {
    name: 'run-once',
    type: boolean,
    default: false,
    help: 'run the service to its end at each deploy, instead of keeping it running',
    note: 'See [A service that runs once](../topics/services.md#a-service-that-runs-once).',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
} as const satisfies Section

export function isNotImage({ kind }: FnFacts): Reason {
  return kind !== 'image' && 'it applies only to images'
}

export function isImageService({ kind, annotations }: FnFacts): boolean {
  return kind === 'image' && annotationKeyOf(service.commands) in annotations
}

export function isNotService(facts: FnFacts): Reason {
  return facts.kind !== 'service' && !isImageService(facts) && 'it applies only to web services'
}

export function isNotImageService(facts: FnFacts): Reason {
  return isNotImage(facts) || isNotService(facts)
}

function hasNoOwnPidsLimit(facts: FnFacts): Reason {
  if (facts.kind === 'static') return 'a static site has no instances'
  const isImageFunction = facts.kind === 'image' && !isImageService(facts)
  return isImageFunction && "the container of a function gets the node's FND_MAX_PIDS"
}

function hasOwnRuntime(facts: FnFacts): Reason {
  if (facts.kind === 'image') return 'an image brings its own runtime'
  if (facts.kind === 'static') return isNotService(facts)
  const isOnNode = readSettings(service, facts.annotations).runtime === 'node'
  return isOnNode && (facts.whyNotOnNode ?? false)
}

function lacksHealthCheck(facts: FnFacts): Reason {
  if (facts.kind !== 'service') return isNotService(facts)
  return readSettings(service, facts.annotations).healthPath === undefined && 'it needs health-path'
}

function lacksAnyPort(facts: FnFacts): Reason {
  const { opensAnyPort } = readSettings(service, facts.annotations)
  return isNotImageService(facts) || (!opensAnyPort && 'it needs any-port')
}

function hasNoDirectory(facts: FnFacts): Reason {
  if (!isNotService(facts) || facts.kind === 'directory') return false
  return 'it applies only to web services, and to programs that are deployed with their directory'
}
