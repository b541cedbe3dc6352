/** The faults that a round can inject. `healAll` undoes them. */
import { until } from '../../until.ts'
import type { Machine } from './hosts.ts'
import type { Cluster, Member } from './member.ts'
import { cutLink, goodLink } from './switch.ts'

export interface FaultContext {
  readonly cluster: Cluster
  readonly leader: Member
  /** In an order drawn from the seed. */
  readonly others: readonly Member[]
  readonly random: () => number
}

type Fault = (context: FaultContext) => void | Promise<void>

const machinesOf = (members: readonly Member[]): Machine[] => members.map(({ machine }) => machine)

/** The number of nodes that can be lost without losing the quorum. */
const minority = (count: number): number => Math.ceil(count / 2) - 1

function killAll(members: readonly Member[]): Promise<unknown> {
  return Promise.all(members.map(member => member.kill()))
}

function isolate(cluster: Cluster, side: readonly Member[]): void {
  const rest = cluster.members.filter(member => !side.includes(member))
  cluster.machines.partition(machinesOf(side), machinesOf(rest))
}

/** Cuts one direction of all links of a machine. */
function cutOneWay({ cluster }: FaultContext, { machine }: Member, direction: 'in' | 'out'): void {
  for (const other of cluster.machines.all) {
    if (other === machine) continue
    if (direction === 'out') cluster.machines.link(machine, other, cutLink)
    else cluster.machines.link(other, machine, cutLink)
  }
}

async function wipeAndRejoin({ cluster }: FaultContext, member: Member): Promise<void> {
  await member.kill()
  member.wipe()
  await cluster.join(member)
}

export const faults = {
  'kill -9 of the leader': ({ leader }) => leader.kill(),
  'kill -9 of a follower': ({ others }) => others[0]?.kill(),
  'kill -9 of a minority with the leader': async ({ cluster, leader, others }) => {
    await killAll([leader, ...others].slice(0, minority(cluster.members.length)))
  },
  'kill -9 of a majority': async ({ cluster, others }) => {
    await killAll(others.slice(0, minority(cluster.members.length) + 1))
  },
  'kill -9 of all': async ({ cluster }) => {
    await killAll(cluster.members)
  },
  'kill -9 again and again': async context => {
    for (let i = 0; i < 4; i += 1) {
      const victim = (await context.cluster.leader()) ?? context.others[0]
      await victim?.kill()
      await Bun.sleep(200 + context.random() * 600)
      victim?.spawn()
    }
  },
  'SIGSTOP of the leader': ({ leader }) => leader.signal('SIGSTOP'),
  'SIGSTOP of a follower': ({ others }) => others[0]?.signal('SIGSTOP'),
  'SIGSTOP of the leader, short and often': async ({ leader, random }) => {
    for (let i = 0; i < 6; i += 1) {
      leader.signal('SIGSTOP')
      await Bun.sleep(100 + random() * 700)
      leader.signal('SIGCONT')
      await Bun.sleep(100)
    }
  },
  'partition: the leader alone': ({ cluster, leader }) => isolate(cluster, [leader]),
  'partition: a follower alone': ({ cluster, others }) => isolate(cluster, others.slice(0, 1)),
  'partition: the leader in a minority': ({ cluster, leader, others }) => {
    isolate(cluster, [leader, ...others].slice(0, minority(cluster.members.length)))
  },
  'partition: each alone': ({ cluster }) => cluster.machines.setAllLinks(cutLink),
  'partition: one node sees both sides': ({ cluster, leader, others }) => {
    const [bridge, ...rest] = others
    if (bridge === undefined) return
    const half = [leader, ...rest].slice(0, Math.ceil(cluster.members.length / 2) - 1)
    const far = cluster.members.filter(member => member !== bridge && !half.includes(member))
    cluster.machines.partition(machinesOf(half), machinesOf(far))
  },
  'partition that comes and goes': async ({ cluster, others, random }) => {
    for (let i = 0; i < 5; i += 1) {
      const victim = (await cluster.leader()) ?? others[0]
      if (victim !== undefined) isolate(cluster, [victim])
      await Bun.sleep(200 + random() * 600)
      cluster.machines.setAllLinks(goodLink)
      await Bun.sleep(random() * 400)
    }
  },
  'one way: nothing leaves the leader': context => cutOneWay(context, context.leader, 'out'),
  'one way: nothing reaches the leader': context => cutOneWay(context, context.leader, 'in'),
  'one way: nothing leaves a follower': context => {
    if (context.others[0] !== undefined) cutOneWay(context, context.others[0], 'out')
  },
  'loss of packets': ({ cluster, random }) => {
    cluster.machines.setAllLinks({ ...goodLink, loss: 0.05 + 0.25 * random() })
  },
  'delay of packets': ({ cluster, random }) => {
    cluster.machines.setAllLinks({ loss: 0, delayMs: 20 + 40 * random(), jitterMs: 40 })
  },
  'loss, delay and kill -9 of the leader': async ({ cluster, leader }) => {
    cluster.machines.setAllLinks({ loss: 0.1, delayMs: 10, jitterMs: 30 })
    await Bun.sleep(300)
    await leader.kill()
  },
  'full disk of the leader': ({ leader }) => leader.machine.fillDisk(),
  'full disk of a follower': ({ others }) => others[0]?.machine.fillDisk(),
  'full disk of the leader and kill -9': async ({ leader }) => {
    leader.machine.fillDisk()
    await leader.kill()
    leader.spawn()
  },
  'transfer of the leadership': async ({ cluster, leader, random }) => {
    for (let i = 0; i < 3; i += 1) {
      await ((await cluster.leader()) ?? leader).cli('nodes', 'transfer')
      await Bun.sleep(random() * 300)
    }
  },
  'restart of all, one after the other': async ({ cluster }) => {
    for (const member of cluster.members) {
      await member.stop()
      await member.start()
    }
  },
  'leave of a node, which joins anew': async ({ cluster, leader, others, random }) => {
    const member = random() < 0.5 ? leader : (others[0] ?? leader)
    await member.cli('leave')
    await member.exited
    member.wipe()
    await cluster.join(member)
  },
  'wipe of a follower, which joins anew': async context => {
    if (context.others[0] !== undefined) await wipeAndRejoin(context, context.others[0])
  },
  'wipe of the leader, which joins anew': context => wipeAndRejoin(context, context.leader),
} satisfies Record<string, Fault>

export type FaultName = keyof typeof faults
export const faultNames = Object.keys(faults) as FaultName[]

/** Undoes every fault, and resolves when the cluster is healthy again. */
export async function healAll(cluster: Cluster): Promise<void> {
  cluster.machines.heal()
  for (const member of cluster.members) {
    if (member.isPaused) member.signal('SIGCONT')
    if (!member.isRunning) member.spawn()
  }
  await cluster.waitUntilHealthy()
  await until(async () => {
    const responses = await Promise.all(
      cluster.members.map(member =>
        member.request('GET', '/v2/apps?per_page=1', { headers: { 'fnd-consistency': 'linear' } }),
      ),
    )
    return responses.every(response => response?.status === 200)
  }, 'every node serves linearizable reads')
}
