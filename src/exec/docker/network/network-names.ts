/** The names that Docker's own DNS resolves for containers on a user-defined network. */

import { nodeLabel } from '../container/container-spec.ts'
import type { Engine } from '../daemon/engine.ts'
import { isOperational } from '../daemon/failures.ts'

/**
 * Whether a container that is not fnd's has this name on one of the networks. Stopped containers
 * count, since they may start again. Undefined if the daemon cannot tell.
 */
export async function isNameOnNetworks(
  engine: Engine,
  networks: readonly string[],
  name: string,
): Promise<boolean | undefined> {
  const network = networks.filter(one => !['bridge', 'host', 'none'].includes(one))
  if (network.length === 0) return false
  try {
    const listed = await engine.request(docker =>
      docker.listContainers({ all: true, filters: { network } }),
    )
    for (const { Id } of listed.filter(({ Labels }) => Labels?.[nodeLabel] === undefined)) {
      const { Name, Config, NetworkSettings } = await engine.request(docker =>
        docker.getContainer(Id).inspect(),
      )
      const aliases = Object.values(NetworkSettings.Networks).flatMap(one => one.Aliases ?? [])
      const names: string[] = [Name.replace(/^\//, ''), Config.Hostname, ...aliases]
      if (names.some(one => one.toLowerCase() === name)) return true
    }
    return false
  } catch (cause) {
    if (!isOperational(cause)) throw cause
    return undefined
  }
}
