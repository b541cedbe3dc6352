/** The phases of a start that build what runs calls, and what chooses their node. */

import type { DescriptorStore } from '../../exec/service/crash-files.ts'
import { NodeCatchUp } from '../../gateway/node-catch-up.ts'
import type { AppNetworks } from '../../network/app-networks.ts'
import { LazyPorts } from '../../ports/lazy-ports.ts'
import { LazyVolumes } from '../../volumes/lazy-volumes.ts'
import { type BalancerNode, openBalancer } from '../balancer.ts'
import type { Handlers } from '../dispatch.ts'
import { type ExecNode, openExec } from '../exec.ts'
import { NodeLifecycle } from '../lifecycle.ts'
import { openNetworks } from '../networks.ts'
import type { OwnUrls } from '../own-url.ts'
import type { SurvivorAdoption } from '../survivors.ts'
import type { Foundation } from './foundation.ts'

export interface Drivers extends Foundation {
  /** Instances wait for this. It has no value if the node stops before it listens. */
  readonly listening: PromiseWithResolvers<OwnUrls | undefined>
  readonly volumes: LazyVolumes
  readonly ports: LazyPorts
  readonly afterInstances: DisposableStack
  readonly exec: ExecNode
}

export interface Placement extends Drivers {
  readonly balancing: BalancerNode
  readonly networks: AppNetworks
  readonly catchUp: NodeCatchUp
  readonly lifecycle: NodeLifecycle
}

export async function openDrivers(
  opening: AsyncDisposableStack,
  node: Foundation,
  placement: () => Placement,
  descriptors: DescriptorStore | undefined,
): Promise<Drivers> {
  const { config, log, cluster, ids, metrics, redis, monitoring } = node
  const { callObservers, exceptions } = monitoring
  const listening = Promise.withResolvers<OwnUrls | undefined>()
  const volumes = new LazyVolumes(cluster)
  const ports = opening.use(new LazyPorts())
  // The firewall is built after the drivers, but must stay until their last process has exited.
  const afterInstances = opening.use(new DisposableStack())
  const exec: ExecNode = opening.use(
    await openExec({
      config,
      log,
      cluster,
      ids,
      metrics,
      callObservers,
      exceptions,
      redis,
      ports,
      volumes,
      descriptors,
      networks: () => placement().networks,
      balancer: () => placement().balancing.balancer,
      lifecycle: () => placement().lifecycle,
      ownUrls: listening.promise,
    }),
  )
  return { ...node, listening, volumes, ports, afterInstances, exec }
}

export function openPlacement(
  opening: AsyncDisposableStack,
  node: Drivers,
  later: () => { readonly served: Handlers; readonly survivors: SurvivorAdoption },
): Placement {
  const { config, log, cluster, peerCalls, ids, metrics, accessLog, virtualIp } = node
  const { exec, volumes, ports, addresses, afterInstances } = node
  const { invocations, runner, cores } = exec
  const balancing = opening.use(
    openBalancer(cluster, peerCalls, {
      docker: exec.docker,
      invocations,
      runner,
      cores,
      ids,
      hostNode: exec.driver.hostNode,
      volumes,
    }),
  )
  const serviceHandler: Handlers['service'] = findService =>
    balancing.webSockets.around(later().served.service(findService))
  const networks = afterInstances.use(
    openNetworks({ config, log, cluster, exec, ports, addresses, accessLog, serviceHandler }),
  )
  const { balancer } = balancing
  const { direct } = networks
  ports.start({ config, cluster, exec, balancer, volumes, metrics, addresses, direct })
  const catchUp = new NodeCatchUp(cluster, balancing)
  const { drainMs } = config.limits
  const lifecycle = new NodeLifecycle({
    cluster,
    balancing,
    catchUp,
    runner,
    virtualIp,
    drainMs,
    endContainers: isUpgrade => later().survivors.end(isUpgrade),
  })
  return { ...node, balancing, networks, catchUp, lifecycle }
}
