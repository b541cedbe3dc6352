import { expect, test } from 'bun:test'
import {
  type Claim,
  Claimant,
  Grantor,
  rankOf,
  yieldsTo,
} from '../../../src/cluster/virtual-ip/lease.ts'
import { randomFrom } from '../../random.ts'

const leaseMs = 800
const tickMs = 100

function claimAt(sentMs: number): Claim {
  return { sentMs, leaseMs, isActive: false, addresses: [] }
}

test('a release that arrives after a newer claim does not revoke it', () => {
  const grantor = new Grantor(0)
  grantor.claim(1, claimAt(20), 1000)
  grantor.release(1, 10)
  expect(grantor.claim(2, claimAt(5), 1001)).toBe(false)
  grantor.release(1, 20)
  expect(grantor.claim(2, claimAt(6), 1002)).toBe(true)
})

test('while the voters change, the lease needs an old and a new majority', () => {
  const claimant = new Claimant(leaseMs)
  const conf = { voters: [1, 4, 5], votersOutgoing: [1, 2, 3] }
  const step = () =>
    claimant.step({ nowMs: 0, conf, isEligible: true, isFree: true, rank: 0, random: 0 })
  step()
  for (const id of [1, 4, 5]) claimant.granted(id, 0)
  expect(step()).toBe('claiming')
  claimant.granted(2, 0)
  expect(step()).toBe('holding')
})

/** Runs five nodes under random delays, losses, partitions and restarts, then without faults. */
function simulate(seed: number): { holdersMax: number; changes: number; holdersAtEnd: number } {
  const random = randomFrom(seed)
  const ids = [1, 2, 3, 4, 5]
  const conf = { voters: ids, votersOutgoing: [] }
  const boot = (id: number, atMs: number) => ({
    id,
    grantor: new Grantor(atMs + leaseMs),
    claimant: new Claimant(leaseMs),
  })
  const nodes = ids.map(id => boot(id, 0))
  type Node = (typeof nodes)[number]
  const pending = new Map<number, (() => void)[]>()
  const [calmFromMs, endMs] = [60_000, 66_000]
  let [nowMs, holdersMax, changes, cutOff] = [0, 0, 0, [] as number[]]
  let holders: Node[] = []
  const send = (from: Node, to: Node, deliver: () => void) => {
    if (from === to) return deliver()
    const isCalm = nowMs >= calmFromMs
    const isLost = cutOff.includes(from.id) !== cutOff.includes(to.id) || random() < 0.05
    if (isLost && !isCalm) return
    const dueMs = nowMs + 10 * Math.ceil(random() * (isCalm || random() < 0.9 ? 2 : 120))
    pending.set(dueMs, [...(pending.get(dueMs) ?? []), deliver])
  }
  const release = (node: Node, sentMs: number) => {
    for (const to of nodes) send(node, to, () => to.grantor.release(node.id, sentMs))
  }
  const tick = (node: Node) => {
    const { id, grantor, claimant } = node
    const before = claimant.phase
    const isFree = grantor.isFreeFor(id, nowMs)
    const rank = rankOf(id, ids, grantor.lastGrantee)
    const phase = claimant.step({ nowMs, conf, isEligible: true, isFree, rank, random: random() })
    if (phase === 'waiting') return before === 'waiting' || release(node, nowMs)
    const claim = { ...claimAt(nowMs), isActive: phase === 'holding' }
    for (const to of nodes) {
      send(node, to, () => {
        if (to !== node && yieldsTo(to.id, to.claimant.phase, id, claim)) {
          to.claimant.release(nowMs, 10)
          release(to, nowMs)
        }
        if (!to.grantor.claim(id, claim, nowMs)) return
        send(to, node, () => claimant.granted(to.id, claim.sentMs))
      })
    }
    return true
  }
  for (; nowMs < endMs; nowMs += 10) {
    if (random() < 0.005) cutOff = ids.filter(() => random() < 0.4)
    const at = Math.floor(random() * ids.length)
    if (nowMs < calmFromMs && random() < 0.01) {
      // The old process neither responds nor holds the lease, and its grants are lost.
      Object.assign(nodes[at] as Node, boot(at + 1, nowMs))
    }
    for (const deliver of pending.get(nowMs) ?? []) deliver()
    for (const node of nodes) if (nowMs % tickMs === node.id * 10) tick(node)
    const now = nodes.filter(({ claimant }) => claimant.phase === 'holding')
    if (now[0] !== undefined && now[0] !== holders[0]) changes += 1
    holders = now
    holdersMax = Math.max(holdersMax, holders.length)
  }
  return { holdersMax, changes, holdersAtEnd: holders.length }
}

test('two nodes never hold the lease at once, and one does when the faults stop', () => {
  for (let seed = 1; seed <= 100; seed += 1) {
    const { changes, ...holders } = simulate(seed)
    expect({ seed, ...holders }).toEqual({ seed, holdersMax: 1, holdersAtEnd: 1 })
    expect(changes).toBeGreaterThan(3)
  }
})
