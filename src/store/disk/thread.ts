/**
 * The thread for disk work that would block the event loop, and with it the heartbeats. One
 * message in, one out.
 */
import { type DiskRequest, handleDiskRequest } from './tasks.ts'

declare const self: Worker

self.onmessage = (event: MessageEvent<DiskRequest>) => {
  self.postMessage(handleDiskRequest(event.data))
}
