import { join, resolve } from 'node:path'
import type { DataSummary } from '../../backup/offline.ts'
import type { VolumeWhereabouts } from '../../backup/recovered-volumes.ts'
import { writtenUploadsDirOf } from '../../exec/docker/files/upload-claims.ts'
import { confirmLoss } from '../consent/confirm.ts'
import type { CliCommand } from '../session.ts'
import { warnOfMissing } from './restore.ts'

/** The word that an operator types to accept the possible loss. */
const confirmation = 'recover'

const damageText = [
  'Recovery drops all damaged data, with what depends on it. A damaged app loses only its config',
  'if its annotations can be read; check those and its invoke keys. A damaged queue.mdb or',
  'redis.mdb is kept in store/, with the suffix .damaged. These items are dropped:',
].join('\n')

export function addRecover(program: CliCommand): void {
  program
    .command('recover')
    .description(
      'turn a surviving node into a new cluster after quorum is lost, or drop damaged data',
    )
    .requiredOption('--data <dir>', 'data directory of the node, which must be stopped')
    .option('--yes', 'skip the confirmation prompt')
    .example('fnd recover --data /var/lib/fnd', 'show what may be lost, then confirm')
    .example('fnd recover --data /var/lib/fnd --yes', 'in a script')
    .run(async (session, options: { data: string; yes?: boolean }) => {
      const dataDir = resolve(options.data)
      const { inspectData, recoverData } = await import('../../backup/offline.ts')
      const found = await inspectData(dataDir)
      // Orphans stop before the prompt, because operators decline it to copy the files first.
      const { stopOrphansOf } = await import('../service/orphans.ts')
      await stopOrphansOf(session, dataDir)
      session.terminal.note(warningText(found, dataDir))
      if (options.yes !== true) await confirmLoss(session.terminal, 'recover', confirmation)
      const done = await recoverData(dataDir)
      await session.print(
        done,
        () =>
          `recovered: node ${done.nodeId} is a cluster of one, from entry ${done.index}\n` +
          `start it with: fnd --data ${options.data}\n` +
          'then move the data directory of every other node aside and join it; `fnd join-tokens create` shows how',
      )
      warnOfMissing(session, done.missing, 'is not on this node')
      for (const line of elsewhereLines(done.volumes, dataDir)) session.terminal.note(line)
    })
}

function warningText(found: DataSummary, dataDir: string): string {
  const others = found.voters.filter(id => id !== found.nodeId)
  const takesVolume = found.volumes.some(({ isHere, homeId }) => isHere && homeId !== found.nodeId)
  const hasWork = takesVolume || found.damaged.length > 0
  return [
    `${dataDir} belongs to node ${found.nodeId} of cluster ${found.clusterId}.`,
    `Its log ends at entry ${found.lastIndex} of term ${found.lastTerm}, and is applied up to ` +
      `entry ${found.appliedIndex}.`,
    others.length === 0
      ? `It is the only voter${hasWork ? '.' : ', so it needs no recovery: just start it.'}`
      : `The voters are nodes ${found.voters.join(', ')}.`,
    ...(takesVolume
      ? ['The recovery makes it the home of the volumes that were copied here.']
      : []),
    ...(found.isSuperseded
      ? ['Another node of this cluster was recovered already. Continue only if it is lost too.']
      : []),
    ...(found.isRemoved
      ? ['It was removed, and has erased its keys. Its secrets need the secrets.key of a backup.']
      : []),
    ...(found.damaged.length > 0 ? [damageText, ...found.damaged.map(name => `- ${name}`)] : []),
    ...found.volumes
      .filter(({ isHere }) => isHere)
      .map(({ name, dir }) => `It has the files of the volume ${name}, in ${dir}. Keep them.`),
    ...waitingLines(found.volumes, dataDir),
    ...(found.hasWaitingUploads ? waitingUploadsLines(dataDir) : []),
    ...elsewhereLines(found.volumes, dataDir),
    '',
    'Recovery makes this node the only member of a new cluster:',
    '- changes that other nodes acknowledged but this node lacks are lost permanently;',
    `- its entries after ${found.commitIndex} are applied, although they may never have been ` +
      'committed;',
    '- the other nodes stop when they reach it: move their data directories aside and join them again.',
    'Recover the node with the highest term and entry, and make a copy of its directory first.',
  ].join('\n')
}

function waitingLines(volumes: readonly VolumeWhereabouts[], dataDir: string): string[] {
  const names = volumes.filter(({ hasWaitingFiles }) => hasWaitingFiles).map(({ name }) => name)
  if (names.length === 0) return []
  return [
    `warning: ${join(dataDir, 'volumes', 'rescued')} has the only copy of files that wait for the volume of ${names.join(', ')}.`,
    'If you recover another node, copy that directory into its volumes/ with rsync -a or cp -a.',
  ]
}

function waitingUploadsLines(dataDir: string): string[] {
  return [
    `warning: ${writtenUploadsDirOf(dataDir)} has the only copy of files that wait for a volume.`,
    'If you recover another node, copy that directory into its data directory with rsync -a or cp -a.',
  ]
}

function elsewhereLines(volumes: readonly VolumeWhereabouts[], dataDir: string): string[] {
  const elsewhere = volumes.filter(({ isHere }) => !isHere)
  if (elsewhere.length === 0) return []
  return [
    'warning: the newest files of these volumes are not in this directory:',
    ...elsewhere.map(
      ({ name, dir, home, lastSnapshotAt }) =>
        `- ${name}: ${dir} in the data directory of ${home}; last snapshot: ${lastSnapshotAt ?? 'none'}`,
    ),
    `Copy each of these directories into ${join(dataDir, 'volumes')}/ with rsync -a or cp -a, and run`,
    'fnd recover again before other nodes join. If one is lost, start this node and go on from the',
    'last snapshot: fnd volumes move <app/fn> <this node> --force',
    'A lost member of a replica group gets an empty volume instead: fnd volumes replace <app/fn>',
  ]
}
