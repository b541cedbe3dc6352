/** Marker files in `<data>/cluster`, in which an old member records recoveries and its removal. */
import { existsSync, readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { StartError } from '../../base/errors.ts'
import { fsyncDir, replaceFile, writePrivateFile } from '../../base/files/fsync.ts'
import type { RecoveryProof } from '../../store/state/kinds/recoveries.ts'
import { clusterDir } from '../join/ca.ts'

const supersededName = 'superseded'
const removedName = 'removed'

/** Names the marker of a proof made from a copy of a data directory whose node still runs. */
function copyName({ nodeId, atMs }: RecoveryProof): string {
  return `recovered-copy-${nodeId}-${atMs}`
}

async function mark(dataDir: string, name: string, text: string): Promise<void> {
  await writePrivateFile(join(clusterDir(dataDir), name), text)
  await fsyncDir(clusterDir(dataDir))
}

export function markSuperseded(dataDir: string, reason: string): Promise<void> {
  return mark(dataDir, supersededName, `${reason}\n`)
}

/** Why the directory may not be started; undefined if it may. */
export function whySuperseded(dataDir: string): string | undefined {
  const path = join(clusterDir(dataDir), supersededName)
  return existsSync(path) ? readFileSync(path, 'utf8').trim() : undefined
}

export function throwIfSuperseded(dataDir: string): void {
  const reason = whySuperseded(dataDir)
  if (reason !== undefined) throw new StartError(reason)
}

export function unmarkSuperseded(dataDir: string): Promise<void> {
  return rm(join(clusterDir(dataDir), supersededName), { force: true })
}

export function markRemoved(dataDir: string): void {
  replaceFile(join(clusterDir(dataDir), removedName), '')
}

export function isMarkedRemoved(dataDir: string): boolean {
  return existsSync(join(clusterDir(dataDir), removedName))
}

export function unmarkRemoved(dataDir: string): Promise<void> {
  return rm(join(clusterDir(dataDir), removedName), { force: true })
}

export function markCopy(dataDir: string, proof: RecoveryProof): Promise<void> {
  return mark(dataDir, copyName(proof), '')
}

export function isMarkedCopy(dataDir: string, proof: RecoveryProof): boolean {
  return existsSync(join(clusterDir(dataDir), copyName(proof)))
}
