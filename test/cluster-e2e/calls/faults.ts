/** Faults of one node under traffic, each from its injection to the node's return. */

import type { Cluster } from '../member.ts'
import { type Member, until } from '../member.ts'
import { cutLink, goodLink, type Link } from '../switch.ts'
import type { Loss } from './verdict.ts'

export interface Scene {
  readonly cluster: Cluster
  readonly victim: Member
  readonly random: () => number
  readonly losses: Loss[]
}

type Fault = (scene: Scene) => Promise<void>

const lastsMs = ({ random }: Scene): number => 1000 + 2000 * random()

const isReady = async (member: Member): Promise<boolean> =>
  (await member.ask('GET', '/readyz', { timeoutMs: 500 }))?.status === 200

function ready(member: Member): Promise<unknown> {
  return until(() => isReady(member), `${member.name} is ready`)
}

/** Notes that the victim was lost while `work` ran. */
async function lost({ losses, victim }: Scene, work: () => Promise<void>): Promise<void> {
  const { address } = victim.machine
  const fromMs = performance.now()
  // Judged by what is known at the end, when it has its true one.
  const at = losses.push({ address, fromMs, toMs: Number.POSITIVE_INFINITY }) - 1
  await work()
  losses[at] = { address, fromMs, toMs: performance.now() }
}

function linkAll({ cluster, victim }: Scene, link: Link): void {
  for (const other of cluster.machines.all) {
    if (other === victim.machine) continue
    cluster.machines.link(victim.machine, other, link)
    cluster.machines.link(other, victim.machine, link)
  }
}

/** Runs for a fifth of the time. */
async function crawl(victim: Member, durationMs: number): Promise<void> {
  const endMs = performance.now() + durationMs
  while (performance.now() < endMs) {
    victim.signal('SIGSTOP')
    await Bun.sleep(40)
    victim.signal('SIGCONT')
    await Bun.sleep(10)
  }
}

async function replaced({ cluster, victim }: Scene): Promise<void> {
  await victim.exited
  victim.wipe()
  await cluster.join(victim)
}

/** Here calls to the victim itself, and those that had begun on it, may fail. */
const losing = {
  killed: scene =>
    lost(scene, async () => {
      await scene.victim.kill()
      await Bun.sleep(lastsMs(scene))
      await scene.victim.start()
      await ready(scene.victim)
    }),
  'cut off': scene =>
    lost(scene, async () => {
      linkAll(scene, cutLink)
      await Bun.sleep(lastsMs(scene))
      linkAll(scene, goodLink)
    }),
  paused: scene =>
    lost(scene, async () => {
      scene.victim.signal('SIGSTOP')
      await Bun.sleep(lastsMs(scene))
      scene.victim.signal('SIGCONT')
    }),
} satisfies Record<string, Fault>

/** Here no call may fail. */
const harmless = {
  'slow network': async scene => {
    linkAll(scene, { loss: 0, delayMs: 50, jitterMs: 20 })
    await Bun.sleep(lastsMs(scene))
    linkAll(scene, goodLink)
  },
  'slow machine': scene => crawl(scene.victim, lastsMs(scene)),
} satisfies Record<string, Fault>

async function cli(member: Member, ...args: string[]): Promise<void> {
  const { code, stderr } = await member.cli(...args)
  if (code !== 0) throw new Error(`fnd ${args.join(' ')} on ${member.name}: ${stderr}`)
}

const planned = {
  'drained, undrained': async scene => {
    const { victim } = scene
    await cli(victim, 'nodes', 'drain', victim.name)
    await Bun.sleep(lastsMs(scene))
    await cli(victim, 'nodes', 'undrain', victim.name)
    await ready(victim)
  },
  restarted: async ({ victim }) => {
    await victim.stop()
    await victim.start()
    await ready(victim)
  },
  'removed by another, joined anew': async scene => {
    const other = scene.cluster.members.find(member => member !== scene.victim)
    if (other !== undefined) await cli(other, 'nodes', 'rm', scene.victim.name)
    await replaced(scene)
  },
  'left, joined anew': async scene => {
    await cli(scene.victim, 'leave')
    await replaced(scene)
  },
} satisfies Record<string, Fault>

export const faults: Readonly<Record<string, Fault>> = { ...losing, ...harmless, ...planned }
export const faultNames = Object.keys(faults)
