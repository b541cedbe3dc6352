/** What health commands and `fnd enter` both need to know about Docker's exec API. */
import type { Engine } from './engine.ts'

const spawnPollMs = 50
const spawnMsMax = 30_000

/**
 * Waits until the process of a started exec exists, because the daemon responds before that.
 * Returns its pid on the daemon's host, or 0 if it could not be created or podman has forgotten it.
 * podman reports an exit code even before the start, so that counts only once `hasReacted` is true.
 */
export async function waitForExecPid(
  engine: Engine,
  execId: string,
  hasReacted: () => boolean,
): Promise<number> {
  for (const untilMs = performance.now() + spawnMsMax; performance.now() < untilMs;) {
    const state = await engine.request(docker => docker.getExec(execId).inspect())
    if (state.Pid > 0) return state.Pid
    if (!state.Running && state.ExitCode !== null && hasReacted()) break
    await Bun.sleep(spawnPollMs)
  }
  return 0
}
