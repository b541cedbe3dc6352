/** The event loop's client for a thread that works on volumes. */
import { FndError } from '../../base/errors.ts'
import { TaskThread } from '../../base/threads/task-thread.ts'
import { NoRoomError } from './pack-writer.ts'
import type { VolumeTask, VolumeTaskResult, VolumeTasks } from './tasks.ts'
import { volumeThreadUrl } from './thread-source.ts'

export class VolumeThread extends TaskThread<VolumeTask, VolumeTaskResult> {
  constructor(idleMs = 3000) {
    super({ url: volumeThreadUrl, idleMs, smol: true })
  }

  /** Rejects with `FndError`. */
  async call<Name extends keyof VolumeTasks>(
    name: Name,
    ...args: Parameters<VolumeTasks[Name]>
  ): Promise<ReturnType<VolumeTasks[Name]>> {
    const { value, failure, wantedBytes } = await this.run({ name, args }).catch(cause => {
      throw new FndError('volume-failed', { detail: cause.message, cause })
    })
    if (wantedBytes !== undefined) throw new NoRoomError(wantedBytes)
    if (failure !== undefined) throw new FndError(failure.code, { detail: failure.detail })
    return value as ReturnType<VolumeTasks[Name]>
  }
}
