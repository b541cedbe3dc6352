import { afterEach, describe, expect, test } from 'bun:test'
import { ClusterLogs } from '../../../src/logs/cluster/logs.ts'
import type { NodeLine } from '../../../src/logs/cluster/merge.ts'
import { type LogFilter, sourceOf } from '../../../src/logs/local/log-line.ts'
import { CallOutput } from '../../../src/logs/local/output.ts'
import { MemoryNet } from '../../cluster/memory-peers.ts'
import { until } from '../../until.ts'

const encoder = new TextEncoder()
const callId = (at: number) => `01TEST${String(at).padStart(20, '0')}`

interface World {
  readonly net: MemoryNet
  readonly logs: ClusterLogs
  print(node: number, text: string): void
  /** Replaces a node by one without logs, as after a restart. */
  restart(node: number): void
}

function worldOf(nodes: number): World {
  const net = new MemoryNet()
  const outputs = new Map<number, CallOutput>()
  const start = (node: number) => {
    const limits = { callLogBytesMax: 2 << 20, logBytesMax: 16 << 20 }
    const clock = { nowMs: () => Date.now(), monotonicMs: () => performance.now() }
    const output = new CallOutput({ limits, clock })
    output.open(`i${node}`, {
      ...sourceOf({ fnId: 'f' }),
      process: `worker.${node}`,
      version: node,
    })
    output.begin(`i${node}`, 'f', callId(node))
    outputs.set(node, output)
    const logs = new ClusterLogs({
      nodeId: node,
      peers: net.peersOf(node),
      output,
    })
    net.add(node, logs.handlers)
    return logs
  }
  const started = Array.from({ length: nodes }, (_, at) => start(at + 1))
  return {
    net,
    logs: started[0] as ClusterLogs,
    print: (node, text) =>
      void outputs.get(node)?.output(`i${node}`, 'stdout', encoder.encode(`${text}\n`)),
    restart: start,
  }
}

const textsOf = (lines: readonly NodeLine[]) => lines.map(({ node, text }) => `${node} ${text}`)

async function read(logs: ClusterLogs, filter: LogFilter, lines: number) {
  using found = await logs.search({ filter, lines })
  return { ...found, lines: (await Array.fromAsync(found.batches)).flat() }
}

const ofFn = (logs: ClusterLogs, fnId: string, lines: number) => read(logs, { fnId }, lines)

let end: (() => void) | undefined
afterEach(() => {
  end?.()
  end = undefined
})

describe('logs stored on several nodes', () => {
  test('for a function are the newest lines of all nodes, by time', async () => {
    const { logs, print } = worldOf(3)
    for (const [at, node] of [2, 1, 3, 3, 2].entries()) {
      print(node, `line ${at}`)
      await Bun.sleep(2)
    }
    const all = await ofFn(logs, 'f', 100)
    expect(textsOf(all.lines)).toEqual(['2 line 0', '1 line 1', '3 line 2', '3 line 3', '2 line 4'])
    expect([all.nodes, all.missing]).toEqual([[1, 2, 3], []])
    expect(textsOf((await ofFn(logs, 'f', 2)).lines)).toEqual(['3 line 3', '2 line 4'])
    expect((await ofFn(logs, 'other', 2)).lines).toEqual([])
  })

  test('for a call are found wherever it ran', async () => {
    const { logs, print } = worldOf(3)
    print(3, 'of the call')
    const found = await logs.ofCall(callId(3))
    expect([textsOf(found.lines), found.isKnown]).toEqual([['3 of the call'], true])
    const withoutLines = await logs.ofCall(callId(2))
    expect([withoutLines.lines, withoutLines.isKnown]).toEqual([[], true])
    expect((await logs.ofCall(callId(9))).isKnown).toBe(false)
  })

  test('name a node that is unreachable or lacks the method', async () => {
    const { logs, net, print } = worldOf(4)
    net.isolate(2)
    net.add(4, { calls: {}, uploads: {}, downloads: {} })
    print(3, 'there')
    const found = await ofFn(logs, 'f', 10)
    expect([textsOf(found.lines), found.nodes, found.missing]).toEqual([
      ['3 there'],
      [1, 3],
      [2, 4],
    ])
    expect((await read(logs, { callId: callId(2) }, Infinity)).missing).toEqual([2, 4])
  })

  test('a result too large to hold starts at the right line', async () => {
    const { logs, print } = worldOf(2)
    for (let at = 0; at < 8000; at += 1) print(1 + (at % 2), `line ${at}`)
    const all = await ofFn(logs, 'f', Infinity)
    const newest = await ofFn(logs, 'f', 7000)
    expect([new Set(textsOf(all.lines)).size, all.isCut, newest.isCut]).toEqual([8000, false, true])
    expect(textsOf(newest.lines)).toEqual(textsOf(all.lines).slice(1000))
  })

  test('are filtered by process and version on every node', async () => {
    const { logs, print } = worldOf(3)
    for (const node of [1, 2, 3]) print(node, 'line')
    const { lines } = await read(logs, { process: 'worker.2' }, 10)
    expect(lines).toMatchObject([{ node: 2, process: 'worker.2', version: 2 }])
    expect(textsOf((await read(logs, { version: 3 }, 10)).lines)).toEqual(['3 line'])
  })

  test('searches beyond the limit wait for a slot, unless their client leaves', async () => {
    const { logs, print } = worldOf(1)
    for (let at = 0; at < 20; at += 1) print(1, 'x'.repeat(52_300))
    const query = { filter: {}, lines: Infinity }
    const held = await Promise.all(Array.from({ length: 16 }, () => logs.search(query)))
    const leaving = new AbortController()
    const [left, waiting] = [logs.search(query, leaving.signal), logs.search(query)]
    leaving.abort()
    expect(await left.catch(({ code }) => code)).toBe('client-gone')
    held[0]?.[Symbol.dispose]()
    expect((await waiting).isKnown).toBe(true)
  })
})

describe('following several nodes', () => {
  async function followed(world: World): Promise<string[]> {
    const seen: string[] = []
    const stored = await ofFn(world.logs, 'f', 10)
    seen.push(...textsOf(stored.lines))
    end = world.logs.follow(stored, lines => void seen.push(...textsOf(lines)))
    return seen
  }

  test('no line is lost or duplicated between stored and live lines', async () => {
    const world = worldOf(3)
    for (const node of [1, 2, 3]) world.print(node, 'before')
    const stored = await ofFn(world.logs, 'f', 10)
    for (const node of [1, 2, 3]) world.print(node, 'between')
    const seen = textsOf(stored.lines)
    end = world.logs.follow(stored, lines => void seen.push(...textsOf(lines)))
    for (const node of [1, 2, 3]) world.print(node, 'after')
    await until(() => seen.length >= 9)
    await Bun.sleep(20)
    const expected = ['before', 'between', 'after']
    for (const node of [1, 2, 3]) {
      const own = seen.filter(text => text.startsWith(`${node} `))
      expect(own).toEqual(expected.map(text => `${node} ${text}`))
    }
  })

  test('a node that was cut off is reported, and resumes where it stopped', async () => {
    const world = worldOf(2)
    // There is room for four lines and part of the next.
    world.net.link(2, 1, { kind: 'cuts', afterBytes: 350 })
    const seen = await followed(world)
    const printed = Array.from({ length: 10 }, (_, at) => `line ${at}`)
    for (const text of printed) {
      world.print(2, text)
      await Bun.sleep(1)
    }
    await until(() => seen.includes('2 line 9'))
    const own = seen.filter(text => text.startsWith('2 '))
    expect(own).toEqual(printed.map(text => `2 ${text}`))
    const notices = seen
      .filter(text => text.startsWith('1 '))
      .map(text => /missing|reachable again/.exec(text))
    expect(notices.slice(0, 2).map(match => match?.[0])).toEqual(['missing', 'reachable again'])
  })

  test('restarted and newly joined nodes are followed', async () => {
    const world = worldOf(2)
    const seen = await followed(world)
    world.print(2, 'old')
    await until(() => seen.includes('2 old'))
    world.net.isolate(2)
    world.restart(2)
    world.restart(3)
    for (const node of [2, 3]) world.print(node, 'new')
    world.net.isolate(2, { kind: 'good' })
    await until(() => seen.includes('3 new'))
  })

  test('a stalled reader applies backpressure to nodes, not to functions', async () => {
    const world = worldOf(3)
    const stored = await ofFn(world.logs, 'f', 0)
    const isWanted = Promise.withResolvers<void>()
    const seen: string[] = []
    let batches = 0
    end = world.logs.follow(stored, async lines => {
      batches += 1
      seen.push(...textsOf(lines))
      await isWanted.promise
    })
    for (let at = 0; at < 3000; at += 1) {
      for (const node of [1, 2, 3]) world.print(node, `line ${at}`)
      if (at % 100 === 0) await Bun.sleep(1)
    }
    expect(batches).toBeLessThanOrEqual(3)
    isWanted.resolve()
    await until(() => [1, 2, 3].every(node => seen.includes(`${node} line 2999`)))
    for (const node of [1, 2, 3]) {
      expect(seen.some(text => new RegExp(`^${node} .*lines were dropped`).test(text))).toBe(true)
    }
  })
})
