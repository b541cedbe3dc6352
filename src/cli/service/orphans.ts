/** For the commands that take "fnd is stopped" to mean that nothing of it runs. */
import { existsSync } from 'node:fs'
import { StartError } from '../../base/errors.ts'
import { homeFrom } from '../../config/client/user-dirs.ts'
import { readDocker } from '../../config/docker.ts'
import { type Env, Reader } from '../../config/reader.ts'
import { dataDirOf, parseSettings, servicePaths } from '../../config/service.ts'
import { nodeLabel } from '../../exec/docker/container/container-spec.ts'
import { Engine } from '../../exec/docker/daemon/engine.ts'
import { isOperational } from '../../exec/docker/daemon/failures.ts'
import { stopOrphans } from '../../exec/docker/survivors/orphans.ts'
import { DataLock } from '../../store/disk/lock.ts'
import type { Session } from '../session.ts'
import { readIfExists } from './files.ts'

/** The service may use another daemon than the operator's shell. Only root reads its settings. */
function settingsFor(dataDir: string, env: Env): Env {
  const text = process.geteuid?.() === 0 ? readIfExists(servicePaths.settings) : undefined
  const settings = text === undefined ? undefined : parseSettings(text)
  return settings !== undefined && dataDirOf(settings) === dataDir ? settings : env
}

/** Only warns if it cannot, because a node that starts there stops them before it mounts. */
export async function stopOrphansOf({ host, terminal }: Session, dataDir: string): Promise<void> {
  const settings = settingsFor(dataDir, host.env)
  const config = readDocker(new Reader(settings), homeFrom(settings))
  const engine = new Engine({ config, onState: () => undefined })
  try {
    if (engine.state.kind === 'absent') return
    using _lock = existsSync(dataDir) ? new DataLock(dataDir) : undefined
    await stopOrphans({ engine, dataDir, onNotice: detail => terminal.note(detail) })
  } catch (cause) {
    if (!isOperational(cause) && !(cause instanceof StartError)) throw cause
    terminal.note(`warning: containers that a crashed fnd has left may still run: ${cause.message}`)
    terminal.note(`list them with: docker ps --filter label=${nodeLabel}`)
  } finally {
    engine.close()
  }
}
