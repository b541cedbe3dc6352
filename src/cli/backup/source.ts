/** Opens what `fnd restore` reads: a file, standard input, or a point in a bucket. */
import { createReadStream, existsSync, statSync } from 'node:fs'
import { resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import type { OpenedBackup } from '../../store/snapshot/backup.ts'
import type { Session } from '../session.ts'
import type { OpenedPoint, PointFlags } from './point.ts'

export type SourceFlags = PointFlags

export interface OpenedSource {
  readonly backup: OpenedBackup
  /** The same, if it is in a bucket. */
  readonly point?: OpenedPoint
}

export async function openBackupSource(
  session: Session,
  source: string,
  flags: SourceFlags,
): Promise<OpenedSource> {
  if (source.startsWith('s3://')) {
    const point = await (await import('./point.ts')).openPoint(session, source, flags)
    return { backup: point, point }
  }
  if ((flags.endpoint ?? flags.keyFile ?? flags.at ?? flags.incomplete) !== undefined) {
    throw new CliError(
      'usage',
      '--endpoint, --key-file, --at and --incomplete need s3://bucket/prefix',
    )
  }
  const path = source === '-' ? '/dev/stdin' : resolve(source)
  if (!existsSync(path)) throw new CliError('usage', `there is no file ${source}`)
  if (statSync(path).isDirectory()) {
    throw new CliError('failed', `${source} is a directory, not a file from fnd backup`)
  }
  return { backup: { read: () => createReadStream(path, { highWaterMark: 2 ** 20 }) } }
}
