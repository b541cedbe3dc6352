/** Streams a download that is generated while the client reads it. */

import { streamOf } from '../../base/streams/adapters.ts'
import { appliedIndexHeader } from '../consistency.ts'

export interface DownloadStream {
  readonly body: AsyncIterable<Uint8Array>
  /** The log index of the last change that the download contains. */
  readonly index: number
  readonly fileName: string
}

/** A client that disconnects stops the iteration. An error in the iteration aborts the response. */
export function downloadResponse({ body, index, fileName }: DownloadStream): Response {
  return new Response(streamOf(body), {
    headers: {
      'content-type': 'application/octet-stream',
      'content-disposition': `attachment; filename="${fileName}"`,
      'cache-control': 'no-store',
      [appliedIndexHeader]: String(index),
    },
  })
}
