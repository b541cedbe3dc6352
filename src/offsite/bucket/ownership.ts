/** One cluster at a time writes to a prefix. */
import { FndError } from '../../base/errors.ts'
import { ownerName } from './names.ts'
import type { Owner, Repository } from './repository.ts'
import { unlessLocked } from './s3.ts'

export interface Claimant {
  readonly clusterId: string
  /** The cluster that made its settings: itself, or one that it was restored or recovered from. */
  readonly originId: string
  /** The entry of that cluster up to which it has all data; -1 if there is none. */
  readonly originIndex: number
  readonly nowMs: number
}

export interface BucketTraits {
  /** Deleted objects go on taking space. */
  readonly keepsVersions: boolean
  readonly isLocked: boolean
}

const probeFolder = 'probes/'

/** Tests the bucket and the key. Returns the cluster that has the prefix, if any. */
export async function findOwner(repository: Repository): Promise<Owner | undefined> {
  const points = await repository.listPoints()
  await repository.requireRightKey(points)
  const owner = await repository.readOwner()
  if (typeof owner !== 'string') return owner
  const newest = await repository.readNewest(points)
  if (newest === undefined) return undefined
  // Any point of another cluster may have been protected.
  const { clusterId } = newest.head
  const all = points.map(({ number }) => number)
  const claimant = { clusterId, originId: clusterId, originIndex: -1 }
  return { clusterId, protects: await findUnknownPoints(repository, all, claimant) }
}

/** Tests every kind of request, so that a cluster that cannot write displaces no other. */
export async function probeBucket(repository: Repository): Promise<BucketTraits> {
  const { bucket } = repository
  // A lock would refuse to overwrite an earlier probe.
  const name = `${probeFolder}write-test-${crypto.randomUUID()}`
  await repository.writeJson(name, {})
  const isReadable = typeof (await repository.read(name)) !== 'string'
  const probes = await bucket.list(probeFolder)
  const isLocked = !(await unlessLocked(bucket.delete(name)))
  if (!isReadable || !probes.delete(name)) {
    const message = `${bucket.url} does not return what was just written to it; check the endpoint`
    throw new FndError('offsite-failed', { message })
  }
  for (const earlier of probes.keys()) await unlessLocked(bucket.delete(earlier))
  return { isLocked, keepsVersions: await bucket.keepsVersions() }
}

/** `former` is the result of `findOwner`. */
export async function claimPrefix(
  repository: Repository,
  former: Owner | undefined,
  claimant: Claimant,
): Promise<void> {
  const { clusterId, originId, nowMs } = claimant
  if (former === undefined) return repository.writeOwner({ clusterId })
  // The object may be missing or damaged.
  if (former.clusterId === clusterId) return repository.writeOwner(former)
  const lineage = [former.clusterId, ...(former.replaces ?? [])]
  await repository.writeOwner({
    clusterId,
    claimedMs: nowMs,
    replaces: lineage.includes(originId) ? lineage.filter(id => id !== clusterId) : [],
    protects: await findUnknownPoints(repository, former.protects ?? [], claimant),
  })
}

/** The numbers of the points that may have the only copy of data which the claimant lacks. */
async function findUnknownPoints(
  repository: Repository,
  alreadyProtected: readonly number[],
  { clusterId, originId, originIndex }: Omit<Claimant, 'nowMs'>,
): Promise<number[]> {
  const unknown: number[] = []
  let isAfterStart = true
  for (const { name, number } of (await repository.listPoints()).toReversed()) {
    if (!isAfterStart && !alreadyProtected.includes(number)) continue
    const point = await repository.readPoint(name)
    const head = typeof point === 'string' ? undefined : point.head
    const isInherited = head?.clusterId === originId && head.index <= originIndex
    if (isInherited || head?.clusterId === clusterId) isAfterStart = false
    else unknown.unshift(number)
  }
  return unknown
}

/** Lets the protected points expire like any others. */
export async function releasePoints(repository: Repository, clusterId: string): Promise<void> {
  const owner = await requireOwner(repository, clusterId)
  if (owner.protects?.length) await repository.writeOwner({ ...owner, protects: [] })
}

export async function requireOwner(repository: Repository, clusterId: string): Promise<Owner> {
  const { url } = repository.bucket
  const owner = await repository.readOwner()
  if (typeof owner !== 'string' && owner.clusterId === clusterId) return owner
  const message =
    typeof owner === 'string'
      ? `the object ${ownerName} in ${url} is ${owner}; run fnd offsite enable again`
      : `another cluster (${owner.clusterId}) has taken over ${url}. If it was restored from this one, stop one of them, or their jobs run twice. Otherwise run fnd offsite enable with another prefix`
  throw new FndError('offsite-refused', { message })
}
