/** Faults of one node under traffic. Each runs from its injection until the node is back. */

import { until } from '../../../until.ts'
import type { Cluster, Member } from '../member.ts'
import { cutLink, goodLink, type Link } from '../switch.ts'
import type { Loss } from './verdict.ts'

export interface FaultContext {
  readonly cluster: Cluster
  readonly victim: Member
  readonly random: () => number
  readonly losses: Loss[]
}

type Fault = (context: FaultContext) => Promise<void>

const faultDurationMs = ({ random }: FaultContext): number => 1000 + 2000 * random()

const isReady = async (member: Member): Promise<boolean> =>
  (await member.request('GET', '/readyz', { timeoutMs: 500 }))?.status === 200

function waitUntilReady(member: Member): Promise<unknown> {
  return until(() => isReady(member), `${member.name} is ready`)
}

/** Records that the victim was lost while `work` ran. */
async function recordLoss(
  { losses, victim }: FaultContext,
  work: () => Promise<void>,
): Promise<void> {
  const { address } = victim.machine
  const fromMs = performance.now()
  // The loss stays open-ended until `work` is done and its end time is known.
  const at = losses.push({ address, fromMs, toMs: Number.POSITIVE_INFINITY }) - 1
  await work()
  losses[at] = { address, fromMs, toMs: performance.now() }
}

function linkAll({ cluster, victim }: FaultContext, link: Link): void {
  for (const other of cluster.machines.all) {
    if (other === victim.machine) continue
    cluster.machines.link(victim.machine, other, link)
    cluster.machines.link(other, victim.machine, link)
  }
}

/** Lets the victim run for only a fifth of the time. */
async function throttle(victim: Member, durationMs: number): Promise<void> {
  const endMs = performance.now() + durationMs
  while (performance.now() < endMs) {
    victim.signal('SIGSTOP')
    await Bun.sleep(40)
    victim.signal('SIGCONT')
    await Bun.sleep(10)
  }
}

async function wipeAndRejoin({ cluster, victim }: FaultContext): Promise<void> {
  await victim.exited
  victim.wipe()
  await cluster.join(victim)
}

/** During these faults, calls sent to the victim or running on it may fail. */
const outages = {
  killed: context =>
    recordLoss(context, async () => {
      await context.victim.kill()
      await Bun.sleep(faultDurationMs(context))
      await context.victim.start()
      await waitUntilReady(context.victim)
    }),
  'cut off': context =>
    recordLoss(context, async () => {
      linkAll(context, cutLink)
      await Bun.sleep(faultDurationMs(context))
      linkAll(context, goodLink)
    }),
  paused: context =>
    recordLoss(context, async () => {
      context.victim.signal('SIGSTOP')
      await Bun.sleep(faultDurationMs(context))
      context.victim.signal('SIGCONT')
    }),
} satisfies Record<string, Fault>

/** During these faults, no call may fail. */
const harmless = {
  'slow network': async context => {
    linkAll(context, { loss: 0, delayMs: 50, jitterMs: 20 })
    await Bun.sleep(faultDurationMs(context))
    linkAll(context, goodLink)
  },
  'slow machine': context => throttle(context.victim, faultDurationMs(context)),
} satisfies Record<string, Fault>

async function cli(member: Member, ...args: string[]): Promise<void> {
  const { code, stderr } = await member.cli(...args)
  if (code !== 0) throw new Error(`fnd ${args.join(' ')} on ${member.name}: ${stderr}`)
}

const planned = {
  'drained, undrained': async context => {
    const { victim } = context
    await cli(victim, 'nodes', 'drain', victim.name)
    await Bun.sleep(faultDurationMs(context))
    await cli(victim, 'nodes', 'undrain', victim.name)
    await waitUntilReady(victim)
  },
  restarted: async ({ victim }) => {
    await victim.stop()
    await victim.start()
    await waitUntilReady(victim)
  },
  'removed by another, joined anew': async context => {
    const other = context.cluster.members.find(member => member !== context.victim)
    if (other !== undefined) await cli(other, 'nodes', 'rm', context.victim.name)
    await wipeAndRejoin(context)
  },
  'left, joined anew': async context => {
    await cli(context.victim, 'leave')
    await wipeAndRejoin(context)
  },
} satisfies Record<string, Fault>

export const faults: Readonly<Record<string, Fault>> = { ...outages, ...harmless, ...planned }
export const faultNames = Object.keys(faults)
