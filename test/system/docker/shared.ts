/** A daemon with a bridge, and a node that uses it, for all tests of a file. */
import { afterAll, beforeAll } from 'bun:test'
import type Docker from 'dockerode'
import { Fnd } from '../../e2e/fnd.ts'
import type { Variables } from '../../launcher.ts'
import { Daemon } from './daemon.ts'

type MakeImages = (docker: Docker) => Promise<unknown>

/** Making images, or stopping many containers, takes minutes on a busy machine. */
const hookTimeoutMs = 600_000

/** Saves the containers that hold spare networks. */
export const withoutNetworkPool: Variables = { FND_NETWORK_POOL_SIZE: '0' }

export async function sharedDaemon(makeImages?: MakeImages): Promise<Daemon> {
  const daemon = await Daemon.start({ bridge: true })
  beforeAll(async () => void (await makeImages?.(daemon.docker)), hookTimeoutMs)
  afterAll(() => daemon.stop(), hookTimeoutMs)
  return daemon
}

export async function sharedDockerNode(makeImages?: MakeImages, env = withoutNetworkPool) {
  const daemon = await Daemon.start({ bridge: true })
  const fnd = new Fnd({ DOCKER_HOST: daemon.host, ...env })
  beforeAll(async () => {
    await makeImages?.(daemon.docker)
    await fnd.start()
  }, hookTimeoutMs)
  afterAll(async () => {
    await using _daemon = daemon
    await using _fnd = fnd
    // Containers outlive a node that is killed, and would keep its directory in use.
    await fnd.stop()
  }, hookTimeoutMs)
  return { daemon, fnd }
}
