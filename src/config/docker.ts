/** Settings for the Docker daemon and its containers. Docker's own variables keep their meaning. */

import { join } from 'node:path'
import { mebibyte } from '../base/parse/size.ts'
import { parseAuths } from '../model/images/registry-auth.ts'
import { type Reader, timerMsMax } from './reader.ts'
import { readServiceLimits, type ServiceLimitsConfig } from './service-limits.ts'
import { defaultOf } from './variables.ts'

export interface DockerConfig {
  /** Where the daemon listens; undefined with `DOCKER_HOST=none`. */
  readonly host: DockerHost | undefined
  /** Whether the operator configured a daemon, which makes its absence an error. */
  readonly isHostGiven: boolean
  /** The time that the daemon has for an ordinary request. */
  readonly requestTimeoutMs: number
  /** FN_DOCKER_AUTH: the text of a Docker configuration file; `''` when not given. */
  readonly authText: string
  /** Docker's own configuration file, which need not exist. */
  readonly authFile: string
  /** FN_IOFS_PATH: where the rendezvous directories are; `''` = in the data directory. */
  readonly iofsDir: string
  /** FN_IOFS_DOCKER_PATH: the path of the same directory on the daemon's host. */
  readonly iofsDockerDir: string
  /** Networks to spread containers over; none = Docker's default bridge. */
  readonly networks: readonly string[]
  /** Network namespaces created in advance, to speed up cold starts. 0 turns them off. */
  readonly networkPoolSize: number
  /** FN_FREEZE_IDLE_MSECS: an idle container is paused after this time; Infinity: never. */
  readonly pauseAfterMs: number
  readonly pullTimeoutMs: number
  /** FN_MAX_LOCKED_MEMORY, FN_MAX_PENDING_SIGNALS, FN_MAX_MESSAGE_QUEUE: per container. */
  readonly lockedMemoryBytesMax: number
  readonly pendingSignalsMax: number
  readonly messageQueueBytesMax: number
  readonly services: ServiceLimitsConfig
  /** FN_MAX_TMPFS_INODES; 0 = no limit. */
  readonly tmpInodesMax: number
  /** FN_MAX_FS_SIZE_MB; 0 = no limit. Needs a storage driver with quotas. */
  readonly fsMbMax: number
  /** FN_DISABLE_UNPRIVILEGED_CONTAINERS: the image's own user, with Docker's capabilities. */
  readonly isPrivileged: boolean
  /** No container runs as root, whatever its image or the other settings say. */
  readonly isRootForbidden: boolean
  /** FN_DISABLE_READONLY_ROOTFS. */
  readonly isRootWritable: boolean
  /** FN_IMAGE_ENABLE_VOLUME: accept images that declare volumes. */
  readonly areVolumesAllowed: boolean
  /** Images that fnd pulled are removed, least recently used first, above this; 0 = no limit. */
  readonly imageBytesMax: number
  /** FN_IMAGE_CLEAN_EXEMPT_TAGS: never removed. */
  readonly imagesKept: readonly string[]
  /** FN_DOCKER_LOAD_FILE: an archive of images to load at start; `''` = none. */
  readonly loadFile: string
  /** FN_CONTAINER_LABEL_TAG: one more label on every container, for the operator's own tools. */
  readonly labelTag: string
}

export type DockerHost =
  | { readonly kind: 'unix'; readonly path: string }
  | {
      readonly kind: 'tcp'
      readonly host: string
      readonly port: number
      /** The directory of ca.pem, cert.pem and key.pem; undefined for plain TCP. */
      readonly certDir: string | undefined
    }

const defaultSocket = defaultOf('FND_DOCKER_HOST').slice('unix://'.length)
const plainPort = 2375
const tlsPort = 2376

/** `home` is the directory of the user whose Docker configuration file is read. */
export function readDocker(read: Reader, home: string): DockerConfig {
  const hostText = read.text('FND_DOCKER_HOST', '')
  const configDir = read.text('DOCKER_CONFIG', join(home, '.docker'))
  const pauseMs = read.milliseconds('FND_FREEZE_IDLE_MSECS', {
    min: Number.MIN_SAFE_INTEGER,
    max: timerMsMax,
  })
  const positive = { min: 1 }
  return {
    host: hostText === 'none' ? undefined : dockerHost(read, hostText, configDir),
    isHostGiven: hostText !== '' && hostText !== 'none',
    requestTimeoutMs: requestTimeoutMs(read),
    authText: dockerAuth(read),
    authFile: join(configDir, 'config.json'),
    iofsDir: read.text('FND_IOFS_PATH'),
    iofsDockerDir: read.text('FND_IOFS_DOCKER_PATH'),
    networks: read
      .text('FND_DOCKER_NETWORKS')
      .split(/[\s,]+/)
      .filter(Boolean),
    networkPoolSize: read.count('FND_NETWORK_POOL_SIZE', { max: 100 }),
    pauseAfterMs: pauseMs < 0 ? Number.POSITIVE_INFINITY : pauseMs,
    pullTimeoutMs: read.milliseconds('FND_HOT_PULL_TIMEOUT_MSECS', {
      min: 1,
      max: timerMsMax,
    }),
    lockedMemoryBytesMax: read.size('FND_MAX_LOCKED_MEMORY', positive),
    pendingSignalsMax: read.count('FND_MAX_PENDING_SIGNALS', positive),
    messageQueueBytesMax: read.size('FND_MAX_MESSAGE_QUEUE', positive),
    services: readServiceLimits(read),
    tmpInodesMax: read.count('FND_MAX_TMPFS_INODES'),
    fsMbMax: read.size('FND_MAX_FS_SIZE_MB', { max: 2 ** 31 }, mebibyte),
    isRootForbidden: read.flag('FND_FORBID_CONTAINER_ROOT'),
    isPrivileged: read.flag('FND_DISABLE_UNPRIVILEGED_CONTAINERS'),
    isRootWritable: read.flag('FND_DISABLE_READONLY_ROOTFS'),
    areVolumesAllowed: read.flag('FND_IMAGE_ENABLE_VOLUME'),
    imageBytesMax: read.size('FND_MAX_IMAGE_BYTES'),
    imagesKept: read.list('FND_IMAGE_CLEAN_EXEMPT_TAGS'),
    loadFile: read.text('FND_DOCKER_LOAD_FILE'),
    labelTag: read.text('FND_CONTAINER_LABEL_TAG'),
  }
}

function requestTimeoutMs(read: Reader): number {
  const timeoutMs = read.durationMs('FND_DOCKER_TIMEOUT')
  if (timeoutMs < 30_000 || timeoutMs > 600_000)
    read.errors.push('FND_DOCKER_TIMEOUT: must be from 30s to 10m')
  return timeoutMs
}

function dockerAuth(read: Reader): string {
  const text = read.text('FND_DOCKER_AUTH')
  const parsed = text === '' ? undefined : parseAuths(text)
  if (parsed?.ok === false) read.errors.push(`FN_DOCKER_AUTH: ${parsed.error}`)
  return text
}

function dockerHost(read: Reader, text: string, configDir: string): DockerHost | undefined {
  const certDir = read.text('DOCKER_CERT_PATH')
  const isTls = read.flag('DOCKER_TLS_VERIFY') || certDir !== ''
  if (text === '') return { kind: 'unix', path: defaultSocket }
  if (text.startsWith('unix://')) {
    const path = text.slice('unix://'.length)
    return { kind: 'unix', path: path === '' ? defaultSocket : path }
  }
  const full = text.includes('://') ? text : `tcp://${text}`
  const url = URL.canParse(full) ? new URL(full) : undefined
  if (url === undefined || !/^(tcp|https?):$/.test(url.protocol) || url.hostname === '') {
    read.errors.push(
      `DOCKER_HOST: "${text}" is not unix:///path, tcp://host:port or none` +
        (full.startsWith('ssh:') ? '; for ssh, forward the socket and use its local path' : ''),
    )
    return undefined
  }
  const isHttps = isTls || url.protocol === 'https:'
  const port = url.port === '' ? (isHttps ? tlsPort : plainPort) : Number(url.port)
  return {
    kind: 'tcp',
    host: url.hostname,
    port,
    certDir: isHttps ? certDir || configDir : undefined,
  }
}
