/** A bucket in memory, and the steps of a run on it. */
import { FndError } from '../../src/base/errors.ts'
import { type Claimant, claimPrefix, findOwner } from '../../src/offsite/bucket/ownership.ts'
import { downloadPoint, requirePoint } from '../../src/offsite/bucket/reader.ts'
import { objectsOf, Repository } from '../../src/offsite/bucket/repository.ts'
import { type Bucket, LockedError } from '../../src/offsite/bucket/s3.ts'
import { BucketTasks } from '../../src/offsite/tasks.ts'
import { type BackupFile, type BackupHead, verifyBackup } from '../../src/store/snapshot/backup.ts'
import { statePath } from '../../src/store/snapshot/sections.ts'

export class MemoryBucket implements Bucket {
  readonly url = 's3://memory'
  readonly objects = new Map<string, Uint8Array>()
  /** The writes that succeed before the writer is cut off. */
  writesLeft = Infinity
  /** Deletions that have failed for their sender, and may still arrive. */
  readonly late: string[] = []
  /** The size of each upload. */
  readonly uploads: number[] = []
  /** The time, and for how long a new object can neither be deleted nor overwritten. */
  step = 0
  lockSteps = 0
  readonly #writtenSteps = new Map<string, number>()

  async get(name: string) {
    return this.objects.get(name)
  }

  async list(folder: string) {
    const inside = [...this.objects].filter(([name]) => name.startsWith(folder))
    return new Map(inside.map(([name, body]) => [name, body.length]))
  }

  async put(name: string, body: Uint8Array) {
    this.#checkLock(name)
    this.#writtenSteps.set(name, this.step)
    this.uploads.push(body.length)
    if (this.writesLeft-- > 0) return void this.objects.set(name, body)
    if (name.startsWith('objects/')) this.objects.set(name, body.subarray(0, 5))
    throw new FndError('offsite-failed')
  }

  async delete(name: string) {
    this.#checkLock(name)
    if (this.writesLeft-- > 0) return void this.objects.delete(name)
    this.late.push(name)
    throw new FndError('offsite-failed')
  }

  async keepsVersions() {
    return false
  }

  #checkLock(name: string): void {
    const age = this.step - (this.#writtenSteps.get(name) ?? 0)
    if (this.objects.has(name) && age < this.lockSteps) throw new LockedError(`${name} is locked`)
  }
}

export async function claim(repository: Repository, clusterId: string, origin?: Partial<Claimant>) {
  const claimant = { clusterId, originId: clusterId, originIndex: -1, nowMs: 0, ...origin }
  await claimPrefix(repository, await findOwner(repository), claimant)
}

export async function openBucket() {
  const bucket = new MemoryBucket()
  const repository = new Repository(bucket, 'ab'.repeat(32))
  await claim(repository, 'cluster')
  return { bucket, repository }
}

export interface SaveOptions extends Partial<BackupHead> {
  readonly beforeFlush?: () => unknown
  readonly isManual?: boolean
  readonly prunes?: boolean
}

export function save(repository: Repository, pieces: string[], options?: SaveOptions) {
  const content = pieces.join('')
  const file = { path: statePath, bytes: content.length, sha256: Bun.SHA256.hash(content, 'hex') }
  const upload = async (tasks: BucketTasks) => {
    for (const piece of pieces) await tasks.addPiece(Buffer.from(piece))
    tasks.endFile(file)
    return file
  }
  return saveWith(repository, upload, options)
}

export async function saveWith(
  repository: Repository,
  upload: (tasks: BucketTasks) => Promise<BackupFile>,
  { beforeFlush, isManual, prunes = true, ...given }: SaveOptions = {},
) {
  const tasks = new BucketTasks(repository)
  const origin = { version: '', clusterId: 'cluster', nodeId: 1, createdMs: 0, index: 1, ...given }
  await tasks.begin(origin.clusterId, [])
  const head = { format: 1, term: 1, missing: [], ...origin, files: [await upload(tasks)] }
  await beforeFlush?.()
  await tasks.flush(head)
  const name = await tasks.commit({ head, fingerprint: '' })
  if (isManual) await tasks.markManual(name)
  const inventory = await tasks.survey({ points: [name], damaged: [] })
  return { name, ...inventory, lockedPoints: prunes ? await tasks.prune(origin.clusterId) : 0 }
}

export async function objectNamesOf(repository: Repository, name: string): Promise<string[]> {
  return objectsOf(await requirePoint(repository, name, '')).map(object => object.name)
}

export async function download(repository: Repository, name: string) {
  return downloadPoint(repository, await requirePoint(repository, name, ''))
}

export async function restore(repository: Repository, name: string) {
  return verifyBackup(await download(repository, name))
}
