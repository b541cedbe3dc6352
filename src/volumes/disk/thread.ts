/** A thread that works on the files of volumes. One message in, one out. */
import { runVolumeTask, type VolumeTask } from './tasks.ts'

declare const self: Worker

self.onmessage = (event: MessageEvent<VolumeTask>) => {
  self.postMessage(runVolumeTask(event.data))
}
