/** A daemon with a bridge, and a node that uses it, for one test or for all of a file. */
import { afterAll, beforeAll } from 'bun:test'
import type Docker from 'dockerode'
import { binary, Fnd } from '../../e2e/fnd.ts'
import type { Variables } from '../../launcher.ts'
import { Daemon } from './daemon.ts'

type MakeImages = (docker: Docker) => Promise<unknown>

/** Making images, or stopping many containers, takes minutes on a busy machine. */
const hookTimeoutMs = 600_000

/** Saves the containers that hold spare networks. */
export const withoutNetworkPool: Variables = { FND_NETWORK_POOL_SIZE: '0' }

/** It stops in order, because containers outlive a killed node and keep its directory in use. */
class DockerNode extends Fnd {
  override async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
    await super[Symbol.asyncDispose]()
  }
}

export async function startDockerNode(
  { host }: Pick<Daemon, 'host'>,
  env = withoutNetworkPool,
  program = binary,
): Promise<Fnd> {
  const fnd = new DockerNode({ DOCKER_HOST: host, ...env })
  await fnd.start(program)
  return fnd
}

export async function sharedDaemon(makeImages?: MakeImages): Promise<Daemon> {
  const daemon = await Daemon.start({ bridge: true })
  beforeAll(async () => void (await makeImages?.(daemon.docker)), hookTimeoutMs)
  afterAll(() => daemon.stop(), hookTimeoutMs)
  return daemon
}

export async function sharedDockerNode(makeImages?: MakeImages, env = withoutNetworkPool) {
  const daemon = await Daemon.start({ bridge: true })
  const fnd = new DockerNode({ DOCKER_HOST: daemon.host, ...env })
  beforeAll(async () => {
    await makeImages?.(daemon.docker)
    await fnd.start()
  }, hookTimeoutMs)
  afterAll(async () => {
    await using _daemon = daemon
    await using _fnd = fnd
  }, hookTimeoutMs)
  return { daemon, fnd }
}
