/** The thread that reads and writes the history's file. One message in, one out. */
import { runTask, type Task } from './file.ts'

declare const self: Worker

self.onmessage = (event: MessageEvent<Task>) => {
  self.postMessage(runTask(event.data))
}
