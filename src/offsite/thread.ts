/** The thread of one job. It responds to each request, in order. */
import { type ErrorCode, FndError } from '../base/errors.ts'
import { Serial } from '../base/serial.ts'
import type { OffsiteTarget } from '../model/offsite.ts'
import { Repository } from './bucket/repository.ts'
import { S3Bucket } from './bucket/s3.ts'
import { BucketTasks } from './tasks.ts'

export type BucketRequest =
  | 'cancel'
  | { readonly target: OffsiteTarget; readonly name: keyof BucketTasks; readonly args: unknown[] }

export interface BucketResponse {
  readonly value?: unknown
  readonly failure?: { readonly code: ErrorCode; readonly message: string }
}

declare const self: Worker

const requests = new Serial()
const cancelled = new AbortController()
let tasks: BucketTasks | undefined

self.onmessage = ({ data }: MessageEvent<BucketRequest>) => {
  if (data === 'cancel') cancelled.abort()
  void requests.run(async () => self.postMessage(await respond(data)))
}

async function respond(request: BucketRequest): Promise<BucketResponse> {
  if (request === 'cancel') return {}
  const { target, name, args } = request
  try {
    tasks ??= new BucketTasks(new Repository(new S3Bucket(target, cancelled.signal), target.key))
    return { value: await Reflect.apply(tasks[name], tasks, args) }
  } catch (cause) {
    const code = cause instanceof FndError ? cause.code : 'backup-failed'
    return { failure: { code, message: (cause as Error).message } }
  }
}
