/** A thread that hashes files. It responds with their hashes, or with an error's message. */
import { hashUnchanged, type SizedFile } from '../../base/files/hash-file.ts'

declare const self: Worker

self.onmessage = ({ data }: MessageEvent<readonly SizedFile[]>) => {
  try {
    self.postMessage(data.map(hashUnchanged))
  } catch (cause) {
    self.postMessage((cause as Error).message)
  }
}
