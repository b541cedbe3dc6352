/** fnd's own containers: the holders of networks, and the probe of `fnd doctor`. */
import { Readable } from 'node:stream'
import type { ContainerCreateOptions } from 'dockerode'
import { entryOfBytes, packTar } from '../../base/streams/tar.ts'
import type { DockerConfig } from '../../config/docker.ts'
import { exitProgram, pauseProgram } from '../host/pause-program.ts'
import { diskLimitOf, overrideDefaults } from './container/container-spec.ts'
import { DockerError, type Engine, type EngineFacts } from './daemon/engine.ts'
import { isOperational, reachesDaemon } from './daemon/failures.ts'
import { userProcessesMaxOn } from './resources/process-limit.ts'
import { readKeptOutput } from './survivors/kept-output.ts'

/** An image of one small program, which needs no registry. */
interface OwnImage {
  readonly name: string
  readonly file: string
  readonly program: typeof pauseProgram
}

export const holderImage: OwnImage = {
  name: 'fnd.io/network-holder:1',
  file: 'hold',
  program: pauseProgram,
}
const probeImage: OwnImage = { name: 'fnd.io/probe:1', file: 'probe', program: exitProgram }

/**
 * Each program needs one thread and a few pages. But the limits already apply to `runc init`, which
 * runs first, has several threads and 4 MB, and aborts if it cannot start a further thread.
 */
const memoryBytes = 32 * 1024 * 1024
const threadsMax = 64
const outputCharsMax = 500

/** Imports the image, unless the daemon has it. */
export async function ensureOwnImage(
  engine: Engine,
  { name, file, program }: OwnImage,
): Promise<void> {
  try {
    await engine.request(docker => docker.getImage(name).inspect())
    return
  } catch (cause) {
    if (!(cause instanceof DockerError) || cause.statusCode !== 404) throw cause
  }
  const { Arch = '' } = await engine.request(docker => docker.version())
  const cpu = Arch === 'arm64' || Arch === 'aarch64' ? 'arm64' : 'x64'
  const entry = entryOfBytes({ name: file, mode: 0o755 }, program(cpu))
  const archive = Readable.from(packTar([entry]))
  await engine.request(async docker => {
    const changes = [`ENTRYPOINT ["/${file}"]`]
    // podman ignores a separate `tag`.
    const response = await docker.importImage(archive, { repo: name, changes } as never)
    for await (const _ of response as unknown as AsyncIterable<Uint8Array>);
  })
}

export function ownContainerOptions(
  image: OwnImage,
  about: {
    readonly labels: Record<string, string>
    readonly network: string
    readonly daemon: EngineFacts
  },
): ContainerCreateOptions {
  // podman's defaults are the kernel's maxima, which not every root may set.
  const limits = { nofile: 256, nproc: userProcessesMaxOn(about.daemon) }
  return {
    Image: image.name,
    User: '65534:65534',
    // As PID 1 the holder ignores other signals, and the daemon's shutdown would wait for it.
    StopSignal: 'SIGKILL',
    Labels: about.labels,
    HostConfig: overrideDefaults(about.daemon, {
      NetworkMode: about.network,
      // With the daemon's default init, fnd would not recognise the holder's process.
      Init: false,
      ReadonlyRootfs: true,
      CapDrop: ['ALL'],
      SecurityOpt: ['no-new-privileges'],
      Memory: memoryBytes,
      MemorySwap: memoryBytes,
      PidsLimit: threadsMax,
      Ulimits: Object.entries(limits).flatMap(([Name, max]) =>
        max === undefined ? [] : { Name, Soft: max, Hard: max },
      ),
      // The programs print nothing, but the runtime logs why it could not execute one.
      LogConfig: { Type: 'json-file', Config: {} },
    }),
  }
}

/** Returns "has exited with code …" and the output, to follow a container's name in a message. */
export async function describeExit(engine: Engine, id: string, code: number): Promise<string> {
  const lines = await readKeptOutput(engine, id)
  const output = lines
    .map(({ text }) => text)
    .join(' ')
    .slice(0, outputCharsMax)
  return `has exited with code ${code}${output && `: ${output}`}`
}

/** Runs a container with the init and the network of an app's. Returns the reason if that fails. */
export async function probeDaemon(
  engine: Engine,
  config: DockerConfig,
  labels: Record<string, string> = {},
): Promise<string | undefined> {
  try {
    const daemon = await engine.rereadFacts()
    await ensureOwnImage(engine, probeImage)
    const [network = 'bridge'] = config.networks
    const options = ownContainerOptions(probeImage, { labels, network, daemon })
    options.HostConfig = { ...options.HostConfig, ...diskLimitOf(config), Init: true }
    return await runOnce(engine, options)
  } catch (cause) {
    if (!isOperational(cause)) throw cause
    return `a test container cannot start: ${cause.message}`
  }
}

async function runOnce(
  engine: Engine,
  options: ContainerCreateOptions,
): Promise<string | undefined> {
  const { id } = await engine.request(docker => docker.createContainer(options))
  try {
    await engine.request(docker => docker.getContainer(id).start())
    const { StatusCode: code } = await engine.request(docker => docker.getContainer(id).wait())
    return code === 0 ? undefined : `a test container ${await describeExit(engine, id, code)}`
  } finally {
    await reachesDaemon(engine.request(docker => docker.getContainer(id).remove({ force: true })))
  }
}
