/** The settings of volumes. Pure. */

import { volumeLayout, volumeOptionsMap } from '../../named-volumes/layout.ts'
import { subfolderMap } from '../../named-volumes/subfolders.ts'
import { namedMounts } from '../container-setting-types.ts'
import { type FnFacts, type Reason, readSettings, type Section } from '../setting.ts'
import { boolean, duration, mebibytes, type SettingType, volumePaths } from '../setting-types.ts'
import { replicas } from './replicas.ts'
import { isNotImageService } from './service.ts'

export const volumeMbMax = 102_400

/** An interval in milliseconds, or a cron expression. */
export type SnapshotTimes = number | string

const interval = duration('1s', '30d')

export function looksLikeCron(value: unknown): value is string {
  return typeof value === 'string' && /^@|\S\s+\S/.test(value)
}

/** The parser of cron expressions is not pure, so the server adds `snapshotTimesError`. */
const snapshotTimes: SettingType<string, SnapshotTimes> = {
  placeholder: 'when',
  range: `${interval.range}, or a cron expression`,
  syntax: 'a duration such as 1h, or a cron expression such as "0 3 * * *"',
  parse: text => (looksLikeCron(text) ? text : interval.parse(text)),
  check(value) {
    const error = looksLikeCron(value) ? undefined : interval.check(value)
    return error && `${error}, or a cron expression`
  },
  read: stored => (looksLikeCron(stored) ? stored : interval.read(stored)),
}

export const volume = {
  paths: {
    name: 'volumes',
    flag: 'volume',
    type: volumePaths,
    help: 'keep the files in this directory, which is relative to the project or absolute',
    note: 'See [Volumes](../topics/volumes.md). In YAML, it is a list.',
    restarts: true,
  },
  namedMounts: {
    name: 'named-volumes',
    type: namedMounts,
    help: 'mount a volume of the app, which other services can mount too',
    note: 'See [Volumes](../topics/volumes.md#named-and-shared-volumes). In YAML, it is a list.',
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  mountOptions: {
    name: 'volume-options',
    type: volumeOptionsMap,
    help: "mount a part of a named volume, or apply the project's files to it",
    note: 'In YAML, it is the map `volume_options`. See [Volumes](../topics/volumes.md#a-volume-with-the-projects-files).',
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  subfolders: {
    name: 'volume-subfolders',
    type: subfolderMap,
    help: 'folders that are created in named volumes if they are missing',
    note: 'In YAML, it is the map `volume_subfolders`. See [Compose](../topics/compose.md#subfolders-of-a-mount).',
    restarts: false,
    isAnnotationOnly: true,
    ignoredWhen: isNotImageService,
  },
  keepsImageVolumes: {
    name: 'keep-image-volumes',
    type: boolean,
    default: false,
    help: 'keep each VOLUME of the image at which nothing else is mounted',
    note: "A deploy [turns it on](../topics/volumes.md#keeping-an-images-volumes) if a service's image has such a `VOLUME`.",
    restarts: true,
    ignoredWhen: isNotImageService,
  },
  layout: {
    name: 'volume-layout',
    type: volumeLayout,
    defaultText: 'set by the server',
    help: "where a service's named volumes are stored",
    restarts: true,
    isAnnotationOnly: true,
  },
  sizeMb: {
    name: 'volume-size',
    type: mebibytes(1, volumeMbMax),
    default: 10_240,
    help: 'size limit of all --volume directories together, in MiB or with a unit',
    restarts: false,
    ignoredWhen: hasNoVolume,
  },
  failsOver: {
    name: 'volume-failover',
    type: boolean,
    default: false,
    help: "if the volume's node is lost, go on from the last snapshot without asking",
    note: 'See [Losing a node](../topics/recovery.md#losing-a-node).',
    restarts: false,
    ignoredWhen: cannotFailOver,
  },
  snapshotEvery: {
    name: 'snapshot-every',
    type: snapshotTimes,
    defaultText: 'seconds in a cluster, a minute on a single node, an hour in a replica group',
    help: 'time between periodic snapshots of the volume, or a cron expression in UTC',
    note: 'See [Volumes](../topics/volumes.md#choosing-the-interval).',
    restarts: false,
    ignoredWhen: hasNoVolume,
  },
} as const satisfies Section

function cannotFailOver(facts: FnFacts): Reason {
  const { group } = readSettings(replicas, facts.annotations)
  return group ? 'a member of a replica group never returns from a snapshot' : hasNoVolume(facts)
}

function hasNoVolume({ annotations }: FnFacts): Reason {
  const { paths, namedMounts, keepsImageVolumes } = readSettings(volume, annotations)
  return !(paths || namedMounts || keepsImageVolumes) && 'it needs a volume'
}
