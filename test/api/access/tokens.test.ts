/** The lease, expiry and last use of tokens, with a clock that the test moves. */
import { afterAll, expect, test } from 'bun:test'
import pino from 'pino'
import { hashOfToken, leaseMs, Tokens } from '../../../src/api/access/tokens.ts'
import { FndError } from '../../../src/base/errors.ts'
import type { Command } from '../../../src/store/state/commands.ts'

const opened = new DisposableStack()
afterAll(() => opened.dispose())

function open(expiresMs = 0, leaderLagMs = 0) {
  const node = { nowMs: 100_000, confirmedMs: 100_000, isCutOff: false, entries: [] as Command[] }
  const row = { id: 'i', name: 'ci', role: 'read', app: '', createdBy: '', createdMs: 0 } as const
  let usedMs = 0
  const tokens = new Tokens({
    state: {
      tokens: () => [{ ...row, sha256: hashOfToken('text'), expiresMs, usedMs }],
      async propose(command) {
        node.entries.push(command)
        usedMs = node.nowMs - leaderLagMs
        return { ok: true, object: null }
      },
    },
    clock: { nowMs: () => node.nowMs, monotonicMs: () => node.nowMs },
    log: pino({ level: 'silent' }),
    confirmedMs: () => node.confirmedMs,
    async linearize() {
      if (node.isCutOff) throw new FndError('no-quorum')
      node.confirmedMs = node.nowMs
    },
    isAlone: () => false,
    waitForPeers: async () => true,
  })
  opened.use(tokens)
  return { node, tokens }
}

test('a node that is cut off accepts a token only until its lease ends', () => {
  const { node, tokens } = open()
  node.nowMs += leaseMs - 1
  expect(tokens.use('text').name).toBe('ci')
  node.nowMs += 1
  expect(() => tokens.use('text')).toThrow(/cannot tell/)
})

test('monitoring finds a token that a node cannot confirm, until it expires', () => {
  const { node, tokens } = open(200_000)
  expect(tokens.findUnconfirmed('text')).toBeUndefined()
  node.nowMs += leaseMs
  expect(tokens.findUnconfirmed('text')?.name).toBe('ci')
  expect(tokens.findUnconfirmed('other')).toBeUndefined()
  node.nowMs = 200_000
  expect(tokens.findUnconfirmed('text')).toBeUndefined()
})

test('only a successful read renews the lease', async () => {
  const { node, tokens } = open()
  node.nowMs += leaseMs
  node.isCutOff = true
  await tokens.tick()
  expect(() => tokens.use('text')).toThrow(/cannot tell/)
  node.isCutOff = false
  await tokens.tick()
  expect(tokens.use('text').name).toBe('ci')
})

test('a token expires, and its streams notice that at the next tick', async () => {
  const { node, tokens } = open(101_000)
  const token = tokens.use('text')
  const seen: unknown[] = []
  tokens.watch(() => seen.push(tokens.errorOf(token)?.code))
  await tokens.tick()
  node.nowMs = 101_000
  await tokens.tick()
  expect(seen).toEqual([undefined, 'token-invalid'])
  expect(() => tokens.use('text')).toThrow(/ci expired/)
})

test.each([0, 90_000])(
  'constant use costs one entry a minute, with a leader %d ms behind',
  async lagMs => {
    const { node, tokens } = open(0, lagMs)
    for (let second = 0; second < 150; second++) {
      tokens.use('text')
      await tokens.tick()
      node.nowMs += 1000
    }
    expect(node.entries).toHaveLength(3)
  },
)
