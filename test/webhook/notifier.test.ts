/** Three notifiers on one real store, with a real receiver and a clock that the test moves. */
import { afterEach, beforeEach, expect, test } from 'bun:test'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import pino from 'pino'
import { PeerHandlerRegistry } from '../../src/cluster/link/handlers.ts'
import type { WarningCode } from '../../src/model/warnings/warning-table.ts'
import { webhookUrlOwner } from '../../src/model/warnings/webhook.ts'
import { SecretBox } from '../../src/store/secrets.ts'
import { commandVersion } from '../../src/store/state/codec.ts'
import { messageOf } from '../../src/webhook/message.ts'
import { Notifier } from '../../src/webhook/notifier.ts'
import { MemoryNet } from '../cluster/memory-peers.ts'
import { type LoneStore, openAlone, temporaryDir } from '../store/sample.ts'
import { Receiver } from './receiver.ts'

let dir: ReturnType<typeof temporaryDir>
let store: LoneStore
let receiver: Receiver
let world = { leaderId: 1, codes: [] as string[] }
let nowMs = 0
const net = new MemoryNet()
const nodes = new Map<number, Notifier>()
const logged: string[] = []

beforeEach(async () => {
  dir = temporaryDir()
  receiver = new Receiver()
  store = await openAlone({ dataDir: dir.path, onFatal: error => expect.unreachable(error) })
  await store.state.propose({ type: 'cluster.version', version: commandVersion })
  await setWebhook(1)
  restartAll()
})
afterEach(async () => {
  await receiver[Symbol.asyncDispose]()
  await store[Symbol.asyncDispose]()
  dir[Symbol.dispose]()
})

async function setWebhook(setMs: number): Promise<void> {
  const sealed = new SecretBox(dir.path).seal(receiver.url, webhookUrlOwner)
  await store.state.propose({ type: 'webhook.set', sealed, setMs })
}

function restartAll(): void {
  for (const nodeId of [1, 2, 3]) {
    const handlers = new PeerHandlerRegistry()
    const dataDir = join(dir.path, `node-${nodeId}`)
    mkdirSync(dataDir, { recursive: true })
    net.add(nodeId, handlers)
    const notifier = new Notifier({
      endpoint: { nodeId, handlers, peers: net.peersOf(nodeId) },
      state: store.state,
      secrets: new SecretBox(dir.path),
      clock: { nowMs: () => nowMs, monotonicMs: () => nowMs },
      log: pino({}, { write: line => void logged.push(line) }),
      dataDir,
      sender: { clusterId: 'c', name: `n${nodeId}` },
      leaderId: () => world.leaderId,
      warnings: async () =>
        world.codes.map(code => ({
          code: code as WarningCode,
          message: 'bad\noutput',
          hint: 'fix <it>',
        })),
      closing: new AbortController().signal,
    })
    nodes.set(nodeId, notifier)
  }
}

async function passTwoMinutes(leaderId: number, ...codes: string[]): Promise<void> {
  world = { leaderId, codes }
  for (const endMs = nowMs + 120_000; nowMs < endMs; nowMs += 5000) {
    for (const node of nodes.values()) await node.check()
  }
}

test('a new leader and a restart repeat nothing', async () => {
  await passTwoMinutes(1, 'down')
  await passTwoMinutes(2, 'down')
  restartAll()
  await passTwoMinutes(2, 'down')
  await passTwoMinutes(3)
  expect(receiver.messages.map(({ text }) => text)).toEqual([
    'fnd on n1:\nWarning (down): bad\nHint: fix &lt;it&gt;',
    'fnd on n3:\nResolved (down): bad',
  ])
})

test('a file name in a warning is neither a mention nor a link', () => {
  const message = 'a@b.c wrote @channel [x](y) <!here>'
  const alert = { key: '', code: 'c', message, hint: '', nodes: [], sinceMs: 0, repeats: 0 }
  const { text } = messageOf({ clusterId: '', name: '' }, { began: [alert], ended: [] })
  expect(text).toContain('a@b.c wrote @\u200bchannel [x]\u200b(y) &lt;!here&gt;')
})

test('a lost quorum is reported once, and ends no other warning', async () => {
  await passTwoMinutes(1, 'down')
  nodes.delete(1)
  net.isolate(1)
  await passTwoMinutes(0, 'no-quorum', 'voter-down')
  expect(receiver.events).toEqual(['+down', '+no-quorum'])
  net.isolate(1, { kind: 'good' })
  restartAll()
  await passTwoMinutes(0, 'no-quorum')
  await passTwoMinutes(3, 'down')
  expect(receiver.events).toEqual(['+down', '+no-quorum', '-no-quorum'])
})

test('a failed delivery is shown, and retried even after its warning has ended', async () => {
  receiver.status = 500
  await passTwoMinutes(1, 'down')
  await passTwoMinutes(1, 'webhook-failing')
  expect(nodes.get(1)?.warnings()).toMatchObject([{ code: 'webhook-failing' }])
  expect((await nodes.get(2)?.describe())?.failure).toBe('the receiver responded with status 500')
  expect(logged).toHaveLength(1)
  expect(logged[0]).not.toContain('SECRET')
  receiver.status = 200
  await passTwoMinutes(1)
  expect(receiver.events).toEqual(['+down', '-down'])
  expect(nodes.get(1)?.warnings()).toEqual([])
})

test('only a new receiver is told again', async () => {
  for (const setMs of [1, 1, 2]) {
    await setWebhook(setMs)
    await passTwoMinutes(1, 'down')
    expect(receiver.events).toHaveLength(setMs)
  }
})
