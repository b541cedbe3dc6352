/** Asks before a copy out of a volume replaces local files, which no snapshot has. */

import { lstatSync, readlinkSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { countOf } from '../../../base/format.ts'
import { findReplaced } from '../../../volumes/disk/merge.ts'
import { requireConsent } from '../../consent/confirm.ts'
import { printable } from '../../output/terminal-text.ts'
import type { Session } from '../../session.ts'

/** Files that already have the copied content do not count. Throws `CliError` without consent. */
export async function confirmOverwrites(
  session: Session,
  draft: string,
  target: string,
): Promise<void> {
  if (session.flags.yes) return
  const lost = new Set<string>()
  for (const { from, to } of findReplaced(draft, target))
    if (!(await isSame(from, to))) lost.add(String(to))
  if (lost.size === 0) return
  const [example = ''] = lost
  const loss = `This overwrites ${countOf(lost.size, 'local file')}, such as ${printable(example)}.`
  await requireConsent(session, { loss, action: 'overwriting files', word: 'overwrite' })
}

async function isSame(from: Buffer, to: Buffer): Promise<boolean> {
  const [copied, present] = [lstatSync(from, { throwIfNoEntry: false }), lstatSync(to)]
  if (present.isFile() && present.size === 0) return true
  if (copied?.isSymbolicLink() && present.isSymbolicLink())
    return readlinkSync(from) === readlinkSync(to)
  if (!copied?.isFile() || !present.isFile() || copied.size !== present.size) return false
  return (await digestOf(from)) === (await digestOf(to))
}

async function digestOf(path: Buffer): Promise<string> {
  const hasher = new Bun.CryptoHasher('sha256')
  await using file = await open(path)
  for await (const chunk of file.createReadStream()) hasher.update(chunk)
  return hasher.digest('hex')
}
