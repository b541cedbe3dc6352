import { afterEach, describe, expect, test } from 'bun:test'
import type { Clock } from '../../../src/base/time/clock.ts'
import { pagesOf } from '../../../src/logs/cluster/local.ts'
import { type LogFilter, type LogLine, sourceOf } from '../../../src/logs/local/log-line.ts'
import { CallOutput } from '../../../src/logs/local/output.ts'
import { randomFrom } from '../../random.ts'
import { seed } from '../../seed.ts'

const encoder = new TextEncoder()

class ManualClock implements Clock {
  ms = 1_000_000
  nowMs(): number {
    return this.ms
  }
  monotonicMs(): number {
    return this.ms
  }
}

const opened: CallOutput[] = []
afterEach(() => Promise.all(opened.splice(0).map(({ store }) => store[Symbol.asyncDispose]())))

function capture(limits: { callLogBytesMax?: number; logBytesMax?: number } = {}) {
  const clock = new ManualClock()
  const output = new CallOutput({
    limits: { callLogBytesMax: 1 << 20, logBytesMax: 16 << 20, ...limits },
    clock,
  })
  opened.push(output)
  const write = (instanceId: string, text: string, stream: 'stdout' | 'stderr' = 'stdout') => {
    void output.output(instanceId, stream, encoder.encode(text))
  }
  return { clock, output, write }
}

function callId(number: number): string {
  return `01TESTCALL${String(number).padStart(16, '0')}`
}

function named(call: string, text: string): string {
  return `\x1e${call}\x1f${text}`
}

function texts(lines: readonly LogLine[] | undefined): string[] | undefined {
  return lines?.map(line => line.text)
}

async function stored(output: CallOutput, filter: LogFilter): Promise<LogLine[]> {
  const range = { after: 0, before: output.store.mark() + 1 }
  const pages = pagesOf(output, { filter, range, isBackward: false, linesMax: 2000 })
  return (await Array.fromAsync(pages)).flat()
}

async function ofFn(output: CallOutput, fnId: string, count: number): Promise<LogLine[]> {
  return (await stored(output, { fnId })).slice(-count)
}

async function ofCall(output: CallOutput, callId: string): Promise<LogLine[] | undefined> {
  const [lines, unfinished] = [await stored(output, { callId }), output.unfinished({ callId })]
  return lines.length === 0 ? unfinished : [...lines, ...(unfinished ?? [])]
}

const a = callId(1)
const b = callId(2)

test.each([
  ["Error: ENOENT: no such file or directory, open '/data/x'", [], '/data'],
  ["PermissionError: [Errno 13] Permission denied: '/app/uploads'", ['/data'], '/app/uploads'],
  ["Error: EROFS: read-only file system, open 'x'", [], '<path>'],
  ["Error: ENOENT: no such file or directory, open '/data/x'", ['/data'], undefined],
  ["Error: ENOENT: no such file or directory, open '/fn/data/x'", [], undefined],
])('after "%s" with the volumes %j, a call is told once to add %p', async (line, paths, dir) => {
  const { output, write } = capture()
  const volume = { name: 'shop/web', user: 'web', version: '1', paths }
  output.open('i1', { ...sourceOf({ fnId: 'f1' }), image: 'bundle:1', volume })
  output.begin('i1', 'f1', a)
  write('i1', `${line}\n${line}\n`, 'stderr')
  const hints = dir ? [expect.stringContaining(`--volume ${dir}`)] : []
  expect(texts(await ofCall(output, a))).toEqual([line, ...hints, line])
})

describe('attribution of lines to calls', () => {
  test('is to the running call, else the last one; startup output has none', async () => {
    const { output, write } = capture()
    output.open('i1', sourceOf({ fnId: 'f1' }))
    write('i1', 'starting\n', 'stderr')
    output.begin('i1', 'f1', a)
    write('i1', 'in a\n')
    output.end('i1', a)
    write('i1', 'after a\n')
    output.begin('i1', 'f1', b)
    write('i1', 'in b\n')
    expect(texts(await ofCall(output, a))).toEqual(['in a', 'after a'])
    expect(texts(await ofCall(output, b))).toEqual(['in b'])
    const all = await ofFn(output, 'f1', 10)
    expect(all.map(line => [line.callId, line.stream, line.text])).toEqual([
      ['', 'stderr', 'starting'],
      [a, 'stdout', 'in a'],
      [a, 'stdout', 'after a'],
      [b, 'stdout', 'in b'],
    ])
    expect(texts(await ofFn(output, 'f1', 2))).toEqual(['after a', 'in b'])
    expect(await ofFn(output, 'f2', 10)).toEqual([])
  })

  test('a prefix names one of several running calls, and is stripped', async () => {
    const { output, write } = capture()
    output.begin('i1', 'f1', a)
    output.begin('i1', 'f1', b)
    write('i1', named(a, 'of a\n'))
    for (const byte of named(b, 'of b\n')) write('i1', byte)
    output.end('i1', a)
    write('i1', named(a, 'late\n'))
    write('i1', 'unnamed\n')
    expect(texts(await ofCall(output, a))).toEqual(['of a', 'late'])
    expect(texts(await ofCall(output, b))).toEqual(['of b', 'unnamed'])
  })

  test("a prefix that names another instance's call is ignored", async () => {
    const { output, write } = capture()
    output.begin('i1', 'f1', a)
    output.begin('i2', 'f2', b)
    write('i2', named(a, 'forged\n'))
    write('i2', named(callId(9), 'invented\n'))
    write('i2', '\x1eshort\n')
    write('i2', named('', 'empty\n'))
    expect(await ofCall(output, a)).toEqual([])
    expect(await ofCall(output, callId(9))).toBeUndefined()
    expect(texts(await ofCall(output, b))).toEqual([
      named(a, 'forged'),
      named(callId(9), 'invented'),
      '\x1eshort',
      named('', 'empty'),
    ])
    expect(await ofFn(output, 'f1', 10)).toEqual([])
  })

  test('a copy receives exactly the stored lines of its instance', () => {
    const { output, write } = capture({ callLogBytesMax: 100 })
    const copied: string[] = []
    output.open('i1', sourceOf({ fnId: 'f1' }), ({ callId, stream, bytes }) => {
      copied.push(`${callId} ${stream} ${new TextDecoder().decode(bytes)}`)
    })
    output.open('i2', sourceOf({ fnId: 'f2' }))
    write('i1', 'start\n', 'stderr')
    output.begin('i1', 'f1', a)
    output.begin('i2', 'f2', b)
    write('i1', named(a, 'of a\n'))
    write('i2', 'elsewhere\n')
    write('i1', `${'x'.repeat(100)}\n`)
    write('i1', 'past the limit\n')
    output.end('i1', a)
    output.begin('i1', 'f1', callId(3))
    write('i1', 'unfinished')
    output.close('i1')
    expect(copied).toEqual([
      ' stderr start',
      `${a} stdout of a`,
      `${a} stdout ----- more than 100 bytes of output, the rest is discarded -----`,
      `${callId(3)} stdout unfinished`,
    ])
  })

  test('an unfinished line is visible, and never joined to the next call', async () => {
    const { output, write } = capture()
    output.begin('i1', 'f1', a)
    write('i1', 'no newline')
    expect(texts(await ofCall(output, a))).toEqual(['no newline'])
    output.end('i1', a)
    expect(texts(await ofCall(output, a))).toEqual(['no newline'])
    output.begin('i1', 'f1', b)
    write('i1', 'b here')
    expect(texts(await ofCall(output, a))).toEqual(['no newline'])
    expect(texts(await ofCall(output, b))).toEqual(['b here'])
    output.close('i1')
    expect(texts(await ofCall(output, b))).toEqual(['b here'])
  })

  test('startup output of an instance opened late is kept under its function', async () => {
    const { output, write } = capture()
    write('i1', 'early\n')
    output.begin('i1', 'f1', a)
    expect(texts(await ofFn(output, 'f1', 10))).toEqual(['early'])
  })

  test('instances that were never opened are forgotten', async () => {
    const { output, write } = capture()
    for (let at = 0; at < 2000; at += 1) write(`stray ${at}`, 'x\n')
    expect(output.stats.heldBytes).toBe(0)
    for (const id of ['stray 0', 'stray 1999']) output.open(id, sourceOf({ fnId: 'f1' }))
    expect(texts(await ofFn(output, 'f1', 10))).toEqual(['x'])
  })
})

describe('limits', () => {
  test("a call's log is truncated at its limit, with one notice", async () => {
    const { output, write } = capture({ callLogBytesMax: 4096 })
    output.begin('i1', 'f1', a)
    for (let line = 0; line < 1000; line += 1) write('i1', `${'x'.repeat(88)}\n`)
    write('i1', named(a, `${'y'.repeat(88)}\n`))
    const lines = texts(await ofCall(output, a)) ?? []
    expect(lines.length).toBe(Math.floor(4096 / 100) + 1)
    expect(lines.at(-1)).toContain('more than 4096 bytes of output')
    expect(output.stats.discardedBytesTotal).toBeGreaterThan(80_000)
    output.begin('i1', 'f1', b)
    write('i1', 'fresh\n')
    expect(texts(await ofCall(output, b))).toEqual(['fresh'])
  })

  test('output outside any call is not limited like that of a call', async () => {
    const { output, write } = capture({ callLogBytesMax: 4096 })
    output.open('i1', sourceOf({ fnId: 'f1' }))
    for (let line = 0; line < 1000; line += 1) write('i1', `${line}\n`)
    expect((await ofFn(output, 'f1', 2000)).length).toBe(1000)
  })

  test('memory stays under the limit, and noisy functions evict no quiet one', async () => {
    const logBytesMax = 1 << 20
    const { output, write } = capture({ logBytesMax, callLogBytesMax: 1 << 16 })
    const random = randomFrom(seed)
    output.begin('quiet', 'fn-quiet', a)
    write('quiet', 'I am still here\n')
    const firstOfNoisiest = callId(9)
    output.begin('i0', 'fn0', firstOfNoisiest)
    write('i0', 'soon forgotten\n')
    output.end('i0', firstOfNoisiest)
    for (let call = 10; call < 3000; call += 1) {
      const noisy = Math.floor(random() * random() * 8)
      const instance = `i${noisy}`
      output.begin(instance, `fn${noisy}`, callId(call))
      const lines = Math.floor(random() * 40)
      for (let line = 0; line < lines; line += 1) {
        write(instance, `${'z'.repeat(Math.floor(random() * random() * 4000))}\n`)
      }
      output.end(instance, callId(call))
      expect(output.stats.heldBytes).toBeLessThanOrEqual(logBytesMax)
    }
    expect(texts(await ofCall(output, a))).toEqual(['I am still here'])
    expect(output.stats.heldBytes).toBeGreaterThan(logBytesMax / 2)
    expect((await ofCall(output, firstOfNoisiest)) ?? []).toEqual([])
    const newest = await ofFn(output, 'fn0', 10)
    expect(newest.length).toBe(10)
  })

  test('the newest lines of many interleaved calls are returned in order', async () => {
    const { output, write } = capture()
    const random = randomFrom(seed)
    for (let call = 0; call < 20; call += 1) output.begin('i1', 'f1', callId(call))
    const written: string[] = []
    for (let line = 0; line < 2000; line += 1) {
      write('i1', named(callId(Math.floor(random() * 20)), `line ${line}\n`))
      written.push(`line ${line}`)
    }
    for (const count of [7, 2000]) {
      expect(texts(await ofFn(output, 'f1', count))).toEqual(written.slice(-count))
    }
  })
})

describe('a flood', () => {
  test('reading is throttled to 10 MB/s after a burst', async () => {
    const { clock, output } = capture()
    output.begin('i1', 'f1', a)
    const chunk = encoder.encode(`${'x'.repeat(65_535)}\n`)
    let chunks = 0
    let waiting: void | Promise<void>
    do {
      waiting = output.output('i1', 'stdout', chunk)
      chunks += 1
    } while (waiting === undefined)
    expect(chunks * chunk.length).toBeGreaterThan(1_000_000)
    expect(chunks * chunk.length).toBeLessThan(1_200_000)
    await waiting
    clock.ms += 1000
    expect(output.output('i1', 'stdout', chunk)).toBeUndefined()
    output.begin('i2', 'f2', b)
    expect(output.output('i2', 'stdout', encoder.encode('quiet\n'))).toBeUndefined()
  })

  test('200 MB do not grow memory', () => {
    const { clock, output } = capture()
    output.begin('i1', 'f1', a)
    const chunk = encoder.encode(`${'some line of output\n'.repeat(3276)}`)
    for (let sent = 0; sent < 200e6; sent += chunk.length) {
      clock.ms += 100
      void output.output('i1', 'stdout', chunk)
    }
    expect(output.stats.heldBytes).toBeLessThan(2.5 * (1 << 20))
    expect(output.stats.discardedBytesTotal).toBeGreaterThan(198e6)
  })
})

describe('following', () => {
  test('lines arrive in batches until following stops', async () => {
    const { output, write } = capture()
    const batches: string[][] = []
    const end = output.followers.add({ fnId: 'f1' }, lines => {
      batches.push(lines.map(line => line.text))
    })
    output.begin('i1', 'f1', a)
    output.begin('i2', 'f2', b)
    write('i1', 'one\ntwo\n')
    write('i2', 'of another function\n')
    await Bun.sleep(1)
    write('i1', 'three\n')
    await Bun.sleep(1)
    end()
    end()
    write('i1', 'four\n')
    await Bun.sleep(1)
    expect(batches).toEqual([['one', 'two'], ['three']])
    expect(output.stats.followers).toBe(0)
  })

  test('a slow reader loses lines, gets their count, and blocks nobody', async () => {
    const { output, write } = capture({ callLogBytesMax: 1 << 20 })
    const seen: LogLine[] = []
    let release = Promise.withResolvers<void>()
    const end = output.followers.add({ fnId: 'f1' }, async lines => {
      seen.push(...lines)
      await release.promise
    })
    output.begin('i1', 'f1', a)
    write('i1', 'first\n')
    await Bun.sleep(1)
    for (let line = 0; line < 5000; line += 1) write('i1', `line ${line}\n`)
    release.resolve()
    release = Promise.withResolvers()
    release.resolve()
    await Bun.sleep(5)
    end()
    expect(seen[0]?.text).toBe('first')
    const dropped = Number(/(\d+) lines were dropped/.exec(seen[1]?.text ?? '')?.[1])
    expect(dropped).toBeGreaterThanOrEqual(4000)
    expect(seen.length).toBe(2 + 5000 - dropped)
    expect(seen.at(-1)?.text).toBe('line 4999')
    expect((await ofFn(output, 'f1', 10_000)).length).toBe(5001)
  })

  test('the number of readers is bounded', () => {
    const { output } = capture()
    const unsubscribers = Array.from({ length: 64 }, () =>
      output.followers.add({ fnId: 'f1' }, () => undefined),
    )
    expect(() => output.followers.add({ fnId: 'f1' }, () => undefined)).toThrow(
      'Too many clients are following logs',
    )
    for (const end of unsubscribers) end()
    output.followers.add({ fnId: 'f1' }, () => undefined)()
  })
})

describe('a service', () => {
  const web = { ...sourceOf({ fnId: 'f1' }), isService: true, process: 'web', version: 3 }

  test.each(['open', 'finished'])('prints more than a call may, with a request %s', async state => {
    const { output, write } = capture({ callLogBytesMax: 100 })
    output.open('i1', web)
    output.begin('i1', 'f1', a)
    if (state === 'finished') output.end('i1', a)
    const lines = Array.from({ length: 50 }, (_, at) => `line ${at}`)
    for (const line of lines) write('i1', `${line}\n`)
    expect(texts(await stored(output, {}))).toEqual(lines)
  })

  test('has only the lines of a request, and those just after it, under its call', async () => {
    const { output, write, clock } = capture()
    output.open('i1', web)
    output.begin('i1', 'f1', a)
    clock.ms += 5000
    write('i1', 'during\n')
    output.end('i1', a)
    clock.ms += 100
    write('i1', 'access log\n')
    clock.ms += 5000
    write('i1', 'a timer\n')
    expect(texts(await ofCall(output, a))).toEqual(['during', 'access log'])
    expect(texts(await stored(output, {}))).toContain('a timer')
  })

  test('has a line kept whole when a request arrives in the middle of it', async () => {
    const { output, write } = capture()
    output.open('i1', web)
    write('i1', 'the first half, ')
    output.begin('i1', 'f1', a)
    write('i1', 'and the second\n')
    expect(texts(await stored(output, {}))).toEqual(['the first half, and the second'])
  })

  test('names the process and version of stored and of followed lines', async () => {
    const { output, write } = capture()
    const followed: LogLine[] = []
    output.followers.add({ process: 'worker' }, lines => void followed.push(...lines))
    for (const process of ['web', 'worker.1', 'worker.12', 'workers.1']) {
      output.open(process, { ...web, process })
      write(process, `${process}\n`)
    }
    const trial = output.openTrial('t', { ...web, version: 4 }, () => true)
    write('t', 'tried\n')
    trial[Symbol.dispose]()
    const workers = await stored(output, { process: 'worker' })
    expect(texts(workers)).toEqual(['worker.1', 'worker.12'])
    expect(followed).toEqual(workers)
    expect(texts(await stored(output, { process: 'worker.1' }))).toEqual(['worker.1'])
    expect(await stored(output, { version: 4 })).toMatchObject([
      { process: 'trial', text: 'tried' },
    ])
  })
})

test("fnd's own line is kept after the call's limit, and on a line of its own", async () => {
  const { output, write } = capture({ callLogBytesMax: 100 })
  output.open('i1', sourceOf({ fnId: 'f1' }))
  output.begin('i1', 'f1', a)
  write('i1', `${'x'.repeat(200)}\nunfinished`, 'stderr')
  output.note('i1', 'the instance ended: exit code 1')
  expect(texts(await ofCall(output, a))).toEqual([
    '----- more than 100 bytes of output, the rest is discarded -----',
    'fnd: the instance ended: exit code 1',
  ])
})
