import { afterEach, expect, test } from 'bun:test'
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { Block } from '../../../src/logs/local/block.ts'
import { type LogFilter, sourceOf } from '../../../src/logs/local/log-line.ts'
import { LogStore } from '../../../src/logs/local/log-store.ts'
import { PageScan, planPage, type Range, restOf } from '../../../src/logs/local/search.ts'
import { seeded } from '../../seed.ts'

const mib = 1 << 20
const dayMs = 86_400_000
const cleanUps: (() => unknown)[] = []
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp()
})

class Node {
  readonly dir = join(mkdtempSync(join(tmpdir(), 'fnd-logs-')), 'logs')
  readonly warnings: string[] = []
  nowMs = Date.now()
  freeBytes = 1e12
  bytesMax = mib
  store = this.#open()

  constructor() {
    cleanUps.push(() => rmSync(join(this.dir, '..'), { recursive: true }))
    cleanUps.push(() => this.store[Symbol.asyncDispose]())
  }

  #open(): LogStore {
    const warn = (_: unknown, message?: string) => void this.warnings.push(message ?? '')
    const clock = { nowMs: () => this.nowMs, monotonicMs: () => this.nowMs }
    return new LogStore(mib, clock, {
      dir: this.dir,
      bytesMax: this.bytesMax,
      ageMsMax: 7 * dayMs,
      logger: { warn, info: () => undefined },
      readFreeBytes: async () => this.freeBytes,
    })
  }

  async restart(): Promise<void> {
    await this.store[Symbol.asyncDispose]()
    this.nowMs += 1000
    this.store = this.#open()
  }

  /** Waits for a flush that begins after this call. */
  async flush(): Promise<void> {
    await this.store.flush()
    await this.store.flush()
  }

  print(fnId: string, text: string, stream: 'stdout' | 'stderr' = 'stdout'): void {
    const source = { appId: `app_${fnId}`, appName: 'shop', fnId, fnName: `name-${fnId}` }
    this.store.append(source, { callId: 'c', stream, timeMs: this.nowMs, bytes: Buffer.from(text) })
  }

  async texts(filter: LogFilter = {}): Promise<string[]> {
    const texts: string[] = []
    let range: Range | undefined = { after: 0, before: this.store.mark() + 1 }
    while (range !== undefined) {
      const page = await this.store.page({ filter, range, isBackward: false, linesMax: 500 })
      texts.push(...page.lines.map(({ text }) => text))
      range = page.rest
    }
    return texts
  }

  files(): string[] {
    return readdirSync(this.dir).map(name => join(this.dir, name))
  }
}

test('a file of 0.6.0 is read beside new ones, and its lines have no process', async () => {
  const olderFile =
    '/k5MMa4x2hdhAAAAAACBGCEdGUMEAIEYIR0ZQwAIAHNob3Avd2ViEAAAAAAAgRghHRlDAACAqm23eUIAc3RhcnRpbmcN' +
    'AAAABACBGCEdGUMAAICqbbd5QgJjMWZhaWxlZA=='
  const node = new Node()
  node.nowMs = Date.parse('2026-01-01T00:00:00Z')
  await Bun.write(join(node.dir, `a.f.${node.nowMs * 1000}.log`), Buffer.from(olderFile, 'base64'))
  await node.restart()
  const source = { appId: 'a', appName: 'shop', fnId: 'f', fnName: 'web' }
  const line = { callId: 'c2', stream: 'stdout', timeMs: node.nowMs } as const
  node.store.append(source, { ...line, process: 'web', version: 7, bytes: Buffer.from('new') })
  await node.restart()
  expect(await node.texts()).toEqual(['starting', 'failed', 'new'])
  expect(await node.texts({ callId: 'c1', stream: 'stderr' })).toEqual(['failed'])
  expect(await node.texts({ process: 'web', version: 7 })).toEqual(['new'])
  expect(node.warnings).toEqual([])
})

test('lines survive a restart in private files, and every filter applies', async () => {
  const node = new Node()
  node.print('f', 'Größe a.c')
  node.print('g', 'ERROR abc', 'stderr')
  await node.restart()
  node.print('f', 'error later')
  expect(node.files().map(path => statSync(path).mode & 0o777)).toEqual([0o600, 0o600])
  const cases: [LogFilter, string[]][] = [
    [{}, ['Größe a.c', 'ERROR abc', 'error later']],
    [{ appIds: ['app_g'] }, ['ERROR abc']],
    [{ fnId: 'f', untilMs: node.nowMs }, ['Größe a.c']],
    [{ sinceMs: node.nowMs, callId: 'c' }, ['error later']],
    [{ stream: 'stderr' }, ['ERROR abc']],
    [{ grep: 'error' }, ['error later']],
    [{ grep: 'error', ignoresCase: true }, ['ERROR abc', 'error later']],
    [{ grep: 'A.C', ignoresCase: true }, ['Größe a.c']],
    [{ grep: 'GRÖ', ignoresCase: true }, ['Größe a.c']],
    [{ grep: 'shop' }, []],
  ]
  for (const [filter, texts] of cases) expect(await node.texts(filter)).toEqual(texts)
})

test('a search matches the text that is shown, and not its colour codes', async () => {
  const node = new Node()
  const line = '\x1b[31mERROR\x1b[0m payment failed'
  node.print('f', line)
  await node.restart()
  expect(await node.texts({ grep: 'ERROR payment' })).toEqual([line])
  expect(await node.texts({ grep: 'error payment', ignoresCase: true })).toEqual([line])
  expect(await node.texts({ grep: '31m' })).toEqual([])
})

test('a damaged block and a torn tail are skipped, with a warning', async () => {
  const node = new Node()
  for (const text of ['damaged', 'intact', 'torn']) {
    node.print('f', text)
    await node.flush()
  }
  const [path = ''] = node.files()
  const bytes = readFileSync(path)
  bytes.write('D', bytes.indexOf('damaged'))
  writeFileSync(path, bytes.subarray(0, -2))
  await node.restart()
  node.print('f', 'new')
  await node.flush()
  expect(await node.texts()).toEqual(['intact', 'new'])
  expect(node.warnings).toEqual(['skipped unreadable function logs'])
})

test('at the size limit, a noisy function loses only its own oldest lines', async () => {
  const node = new Node()
  node.print('quiet', 'still here')
  for (let line = 0; line < 3000; line += 1) {
    node.print('noisy', String(line).padEnd(1000))
    if (line % 100 === 99) await node.flush()
  }
  expect(node.files().reduce((sum, path) => sum + statSync(path).size, 0)).toBeLessThan(mib)
  const [quiet, ...noisy] = await node.texts()
  expect([quiet, noisy.length > 400]).toEqual(['still here', true])
  expect(noisy.map(Number)).toEqual(noisy.map((_, at) => 3000 - noisy.length + at))
})

test('lines expire, and a limit of 0 removes the files', async () => {
  const node = new Node()
  node.print('f', 'old')
  await node.flush()
  node.nowMs += 5 * dayMs
  node.print('f', 'recent')
  await node.flush()
  node.nowMs += 3 * dayMs
  expect(await node.texts()).toEqual(['recent'])
  await node.flush()
  expect(node.files().length).toBe(1)
  node.bytesMax = 0
  await node.restart()
  node.print('f', 'in memory')
  await node.flush()
  expect([node.files(), await node.texts()]).toEqual([[], ['in memory']])
})

test('on a full disk, files give way, memory stays bounded, and the loss is reported', async () => {
  const node = new Node()
  node.print('f', 'gives way')
  await node.flush()
  node.freeBytes = -mib
  for (let line = 0; line < 3000; line += 1) node.print('f', String(line).padEnd(1000))
  await node.flush()
  const { heldBytes, droppedLinesTotal: dropped } = node.store.stats
  expect([node.files(), heldBytes <= mib, dropped > 1900]).toEqual([[], true, true])
  expect(node.warnings.join()).toMatch(/dropping function output.*deleting.*cannot write/)
  const notice = `----- ${dropped} earlier lines were dropped: the disk is full or too slow -----`
  expect(await node.texts({ grep: '2999' })).toEqual([notice, '2999'.padEnd(1000)])
  const readable = await node.texts()
  node.freeBytes = 1e12
  node.bytesMax = 8 * mib
  node.nowMs += 10
  await node.restart()
  expect((await node.texts()).slice(-300)).toEqual(readable.slice(-300))
})

test('a failed write is repeated, and loses nothing', async () => {
  const node = new Node()
  await node.flush()
  writeFileSync(node.dir, '')
  node.print('f', 'once')
  await node.flush()
  expect(node.warnings).toEqual([expect.stringContaining('cannot write')])
  rmSync(node.dir)
  await node.restart()
  expect(await node.texts()).toEqual(['once'])
})

test('pages return each line of interleaved parts once, in order', async () => {
  const owners = fc.array(fc.nat(5), { maxLength: 40 })
  await fc.assert(
    fc.property(
      owners,
      fc.integer({ min: 1, max: 7 }),
      fc.boolean(),
      (all, linesMax, isBackward) => {
        const blocks = new Map<number, Block>()
        for (const [at, owner] of all.entries()) {
          const key = owner + 10 * Math.floor(at / 12)
          const block = blocks.get(key) ?? new Block(sourceOf({}))
          block.append(
            { callId: '', stream: 'stdout', timeMs: 1, bytes: Buffer.from('x') },
            at + 1,
            0,
          )
          blocks.set(key, block)
        }
        const parts = [...blocks.values()].map(block => {
          return {
            appId: '',
            fnId: '',
            first: block.first,
            last: block.last,
            cost: 20 * mib,
            block,
          }
        })
        const seen: number[] = []
        for (let range: Range | undefined = { after: 0, before: 100 }; range !== undefined;) {
          const plan = planPage(parts, range, isBackward)
          const scan = new PageScan({ filter: {}, range: plan.range, isBackward, linesMax })
          for (const part of plan.parts) if (scan.needs(part)) scan.add(part, part.block.bytes())
          const { lines, done } = scan.finish()
          seen.push(...lines.map(({ number }) => number))
          range = restOf(range, done, isBackward)
        }
        expect(isBackward ? seen.reverse() : seen).toEqual(all.map((_, at) => at + 1))
      },
    ),
    seeded(100),
  )
})
