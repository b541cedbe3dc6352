/** Finds out whether a cluster that was restored from this one has taken the bucket over. */
import type { Offsite, OffsiteTarget, Replacement } from '../model/offsite.ts'
import { Repository } from './bucket/repository.ts'
import { S3Bucket } from './bucket/s3.ts'

/** Rejects with `FndError` if the bucket cannot be read. */
export async function findReplacement(
  { settings: { clusterId, setMs } }: Offsite,
  target: OffsiteTarget,
  wasDownAt: (atMs: number) => Promise<boolean>,
  signal: AbortSignal,
): Promise<Replacement | undefined> {
  const owner = await new Repository(new S3Bucket(target, signal), target.key).readOwner()
  if (typeof owner === 'string' || !owner.replaces?.includes(clusterId)) return undefined
  const { claimedMs: atMs = 0 } = owner
  return { setMs, clusterId: owner.clusterId, atMs, isHeld: await wasDownAt(atMs) }
}
