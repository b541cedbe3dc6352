/** Chooses the off-site point that a restore reads, and says what the other points have. */
import { describeLoss, type Loss, mayLackSavedData } from '../../backup/losses.ts'
import { CliError } from '../../base/cli-error.ts'
import { countOf } from '../../base/format.ts'
import { parseTimeBound, timeBoundExamples } from '../../base/parse/time-bound.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { PointName } from '../../offsite/bucket/names.ts'
import { downloadPoint, requirePoint } from '../../offsite/bucket/reader.ts'
import { type Point, Repository } from '../../offsite/bucket/repository.ts'
import { pointAt } from '../../offsite/bucket/retention.ts'
import { S3Bucket } from '../../offsite/bucket/s3.ts'
import { findPointBeforeLoss, findPointWith } from '../../offsite/bucket/search.ts'
import {
  type BackupContents,
  type BackupFile,
  isDispensable,
  LostPartError,
  type OpenedBackup,
} from '../../store/snapshot/backup.ts'
import { ageText } from '../../volumes/messages/texts.ts'
import type { Session } from '../session.ts'
import type { Terminal } from '../terminal.ts'
import { bucketOf, makeProgressLine, readKeyFile } from './bucket.ts'

export interface PointFlags {
  readonly endpoint?: string
  readonly keyFile?: string
  readonly at?: string
  readonly incomplete?: true
}

interface Series {
  readonly terminal: Terminal
  readonly repository: Repository
  /** Oldest first. */
  readonly all: readonly PointName[]
  readonly acceptsLosses: boolean
}

const timesShownMax = 80

export async function openPoint(
  session: Session,
  url: string,
  flags: PointFlags,
): Promise<OpenedPoint> {
  if (flags.keyFile === undefined) {
    throw new CliError('usage', 'a restore from a bucket needs --key-file <file>', {
      hint: 'it is the file that was given to fnd offsite enable',
    })
  }
  const atMs = flags.at === undefined ? Infinity : parseTimeBound(flags.at, Date.now())
  if (atMs === undefined)
    throw new CliError('usage', `--at takes a time such as ${timeBoundExamples}`)
  const bucket = new S3Bucket(bucketOf(session, url, flags.endpoint))
  const repository = new Repository(bucket, readKeyFile(flags.keyFile))
  const all = await repository.listPoints()
  await repository.requireRightKey(all)
  const chosen = flags.at === undefined ? all.at(-1) : pointAt(all, atMs)
  if (chosen === undefined) throw noPointError(url, all)
  const acceptsLosses = flags.incomplete === true
  return OpenedPoint.open({ terminal: session.terminal, repository, all, acceptsLosses }, chosen)
}

export class OpenedPoint implements OpenedBackup {
  /** What is wrong with each object that could not be read, by its name. */
  readonly lostObjects = new Map<string, string>()
  readonly time: string
  readonly #series: Series
  readonly #chosen: PointName
  readonly #point: Point
  #hasLostEssentials = false

  static async open(series: Series, chosen: PointName): Promise<OpenedPoint> {
    const { terminal, repository, all } = series
    const age = ageText(Date.now() - chosen.createdMs)
    terminal.note(`reading the point of ${timeOf(chosen)}, which is ${age} old`)
    const at = all.indexOf(chosen)
    const [previous, next, newest] = [all[at - 1], all[at + 1], all.at(-1)]
    if (next !== undefined && newest !== undefined) {
      const count = countOf(all.length - at - 1, 'later point')
      const times = next === newest ? timeOf(next) : `${timeOf(next)} to ${timeOf(newest)}`
      terminal.note(`note: the bucket has ${count}, of ${times}; --at chooses one`)
    }
    const advice = previous
      ? `try the point before it with --at ${timeOf(previous)}`
      : 'there is no earlier point'
    return new OpenedPoint(series, chosen, await requirePoint(repository, chosen.name, advice))
  }

  private constructor(series: Series, chosen: PointName, point: Point) {
    this.#series = series
    this.#chosen = chosen
    this.#point = point
    this.time = timeOf(chosen)
  }

  read(): BackupContents {
    return { ...this.readFiles(() => true), mayLoseParts: this.#series.acceptsLosses }
  }

  /** The caller decides whether it can do without the files that are lost. */
  readFiles(isWanted: (file: BackupFile) => boolean): BackupContents {
    const { terminal, repository } = this.#series
    const head = { ...this.#point.head, files: this.#point.head.files.filter(isWanted) }
    const totalBytes = head.files.reduce((sum, { bytes }) => sum + bytes, 0)
    const show = makeProgressLine(terminal)
    const contents = downloadPoint(
      repository,
      { ...this.#point, head },
      {
        onProgress: doneBytes =>
          show({ step: 'downloading', done_bytes: doneBytes, total_bytes: totalBytes }),
        onLost: (file, { objectName, message }) => {
          this.lostObjects.set(objectName, message)
          this.#hasLostEssentials ||= !isDispensable(file)
        },
      },
    )
    return { ...contents, mayLoseParts: true }
  }

  /** Each completes "the backup lacks". Without damage, the point's own gaps say it all. */
  gapsFromDamage(losses: readonly Loss[]): string[] {
    return this.lostObjects.size === 0 ? [] : losses.map(describeLoss)
  }

  /** For an incomplete point, this names the last complete one. */
  get incompleteNote(): string | undefined {
    const { number, isComplete } = this.#chosen
    const complete = this.#series.all.findLast(one => one.isComplete && one.number < number)
    if (isComplete || complete === undefined) return undefined
    const remark = mayLackSavedData(this.#point.head)
      ? 'may have more of what this one lacks'
      : 'has no newer files of any volume'
    return `this point is incomplete, and has everything else as of ${this.time}. The last complete point ${remark}; --at ${timeOf(complete)} restores it`
  }

  /**
   * Finds the point for an app that this one was saved without. There is none if the user has asked
   * for this one, or if it is damaged.
   */
  async findFallback(loss: Loss): Promise<(() => Promise<OpenedPoint>) | undefined> {
    const { repository, all, acceptsLosses } = this.#series
    if (acceptsLosses || this.lostObjects.size > 0) return undefined
    const earlier = all.slice(0, all.indexOf(this.#chosen))
    const found = await findPointBeforeLoss(repository, earlier, loss)
    return found && (() => OpenedPoint.open(this.#series, found))
  }

  /** The time of the newest other point that has it. */
  async findTimeWith(loss?: Loss): Promise<string | undefined> {
    const { repository, all } = this.#series
    const others = all.filter(one => one !== this.#chosen)
    const found = await findPointWith(repository, others, new Set(this.lostObjects.keys()), loss)
    return found && timeOf(found)
  }

  /** Says how to get it after the restore of the whole cluster. */
  async adviceFor(loss: Loss): Promise<string> {
    const time = await this.findTimeWith(loss)
    if (time === undefined) {
      return `no other point has ${describeLoss(loss)}${loss.kind === 'code' ? '; deploy it again' : ''}`
    }
    const newest = `the newest point that has ${describeLoss(loss)} is of ${time}`
    if (loss.kind === 'queue' || loss.kind === 'bodies') return `${newest}; --at restores it`
    const app = 'name' in loss ? loss.name.split('/')[0] : '<app>'
    const restore = `fnd restore <bucket> --app ${app} --at ${time}`
    return loss.kind === 'volume'
      ? `${newest}. Once the cluster runs, take the app from there:\n  fnd fns rm ${shellWord(loss.name)}\n  fnd volumes rm ${shellWord(loss.name)}\n  ${restore}`
      : `${newest}. Once the cluster runs, take the app from there:\n  ${restore}`
  }

  /** Adds the ways out to the error about a missing or damaged object. */
  async explain(cause: unknown): Promise<unknown> {
    if (!(cause instanceof LostPartError)) return cause
    const time = await this.findTimeWith()
    const hints = [
      this.#hasLostEssentials
        ? "it has a part of the cluster's configuration or keys, without which nothing is restored"
        : '--incomplete restores all that does not need it',
      time === undefined
        ? 'no other point is intact'
        : `the newest point that does without it is restored by --at ${time}`,
    ]
    return new CliError('failed', cause.message, { hint: hints.join('; '), cause })
  }
}

function noPointError(url: string, all: readonly PointName[]): CliError {
  if (all.length === 0) {
    return new CliError('failed', `${url} has no backup point`, {
      hint: 'check the bucket, the prefix and the endpoint',
    })
  }
  return new CliError('failed', `${url} has no point from that time or before`, {
    hint: `its oldest points are from:\n  ${all.slice(0, timesShownMax).map(timeOf).join('\n  ')}`,
  })
}

function timeOf({ createdMs }: PointName): string {
  return new Date(createdMs).toISOString()
}
