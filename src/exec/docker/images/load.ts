import type { Readable } from 'node:stream'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { MessageLines, pullErrorOf } from './pull-progress.ts'

/** Does what `docker load` does. Rejects like `Engine.request`. */
export async function loadArchive(
  engine: Engine,
  archive: Readable,
  timeoutMs: number,
  closing?: AbortSignal,
): Promise<void> {
  const failure = await engine.request(async (docker, deadline) => {
    const abortSignal = AbortSignal.any([deadline, closing ?? deadline])
    const lines = new MessageLines()
    for await (const chunk of await docker.loadImage(archive, { abortSignal })) {
      const errors = lines.push(Buffer.from(chunk)).flatMap(one => pullErrorOf(one) ?? [])
      if (errors.length > 0) return errors[0]
    }
    return undefined
  }, timeoutMs)
  if (failure !== undefined) throw new DockerError(500, failure)
}
