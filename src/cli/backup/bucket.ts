/** What the commands that name a bucket share: its address, the key file and the progress line. */
import { randomBytes } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { CliError } from '../../base/cli-error.ts'
import { createOnce } from '../../base/files/fsync.ts'
import { bucketFrom } from '../../config/client/bucket.ts'
import {
  type BucketAddress,
  type BucketCredentials,
  offsiteKeyPattern,
  offsiteKeyPrefix,
} from '../../model/offsite.ts'
import { locateBucket } from '../../offsite/bucket/address.ts'
import { sizeText } from '../../volumes/messages/texts.ts'
import type { WireOffsiteProgress } from '../../wire/operations/offsite.ts'
import type { Session } from '../session.ts'
import type { Terminal } from '../terminal.ts'

export const endpointHelp = 'URL of the S3-compatible store (default: Amazon S3)'

const noteEveryMs = 5000

export function bucketOf(
  session: Session,
  url: string,
  endpoint: string | undefined,
): BucketAddress & BucketCredentials {
  const bucket = bucketFrom(session.host.env, url, endpoint)
  try {
    locateBucket(bucket)
  } catch (cause) {
    throw new CliError('usage', `the bucket's ${Object(cause).detail}`, { cause })
  }
  return bucket
}

/** Returns whether it was missing. */
export function ensureKeyFile(path: string): boolean {
  if (existsSync(path)) return false
  try {
    createOnce(path, `${offsiteKeyPrefix}${randomBytes(32).toString('hex')}\n`)
    return true
  } catch (cause) {
    throw new CliError('usage', `cannot create the key file ${path} (${Object(cause).code})`)
  }
}

export function readKeyFile(path: string): string {
  let key: string
  try {
    key = readFileSync(path, 'utf8').trim().replace(offsiteKeyPrefix, '')
  } catch (cause) {
    throw new CliError('usage', `cannot read the key file ${path} (${Object(cause).code})`)
  }
  if (offsiteKeyPattern.test(key)) return key
  throw new CliError('usage', `${path} is not a key file from fnd offsite enable`, {
    hint: `such a file has one line: ${offsiteKeyPrefix} and 64 hex digits`,
  })
}

export function progressText({
  step,
  done_bytes: done,
  total_bytes: total,
}: WireOffsiteProgress): string {
  return total === 0 ? step : `${step}: ${sizeText(Math.min(done, total))} of ${sizeText(total)}`
}

/** A terminal gets one line that changes, and a log gets a line now and then. */
export function makeProgressLine(terminal: Terminal): (progress: WireOffsiteProgress) => void {
  const everyMs = terminal.isErrTty ? 200 : noteEveryMs
  let shownMs = performance.now()
  return progress => {
    if (performance.now() - shownMs < everyMs) return
    shownMs = performance.now()
    if (terminal.isErrTty) terminal.progress(progressText(progress))
    else terminal.note(progressText(progress))
  }
}
