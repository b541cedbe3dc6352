/**
 * Tests hostile functions. Each case checks what the function could do, and then that a neighbour
 * still responds; nothing may be left at the end. Protocol abuse (partial responses, endless
 * headers) is tested with the HTTP client.
 */
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'bun:test'
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:net'
import { join } from 'node:path'
import type { Instance, StartSpec } from '../../../src/exec/driver.ts'
import type { ProcessDriver } from '../../../src/exec/process/driver.ts'
import { Collector, call, noSignal, specOf } from '../../contract/driver.ts'
import { TestDataDir } from './process-driver.ts'

export const mib = 1024 * 1024
export const testDir = new TestDataDir()
const output = new Collector()
const image = testDir.fixture('hostile.js')
export const secretPath = join(testDir.dataDir, 'admin.token')
export const privateSocket = join(testDir.dataDir, 'private.sock')
const running: Instance[] = []
let driver: ProcessDriver
export let neighbour: Instance
let listening: Server
let count = 0

export async function start(rest: Partial<StartSpec> = {}): Promise<Instance> {
  count += 1
  const spec = specOf(image, { memoryMb: 256, ...rest })
  const instance = await driver.start(spec, `hostile-${count}`, noSignal)
  running.push(instance)
  return instance
}

/** What an attempt reports, in the fields that apply. */
interface Outcome {
  readonly worked?: boolean
  readonly value?: unknown
  readonly status?: number | null
  readonly text?: string
  readonly written?: number
  readonly count?: number
}

export async function attempt<T = Outcome>(
  instance: Instance,
  name: string,
  argument?: unknown,
): Promise<T> {
  const response = await call(instance, {}, { body: JSON.stringify([name, argument]) })
  const isJson = response.headers.get('content-type')?.startsWith('application/json')
  return (isJson ? await response.json() : await response.text()) as T
}

export function openAll(levelMax: 'namespaces' | 'process') {
  beforeAll(async () => {
    mkdirSync(testDir.dataDir, { recursive: true })
    writeFileSync(secretPath, 'the secret', { mode: 0o600 })
    listening = createServer().listen(privateSocket)
    const env = {
      FND_MAX_TMP_BYTES: String(8 * mib),
      FND_MAX_PIDS: '60',
      FND_MAX_OPEN_FILES: '350',
    }
    driver = await testDir.open({ output, levelMax, env })
    neighbour = await driver.start(specOf(image), 'neighbour', noSignal)
  })
  afterEach(async () => {
    expect(await attempt<unknown>(neighbour, 'hello')).toBe('hello')
    await Promise.all(running.splice(0).map(instance => instance.stop(50)))
  })
  afterAll(async () => {
    await driver[Symbol.asyncDispose]()
    listening.close()
    expect(leftovers()).toEqual([])
    expect(existsSync(join(testDir.dataDir, 'run'))).toBe(false)
  })
}

/** Finds processes whose uid or environment marks them as instances of this data directory. */
function leftovers(): string[] {
  const pids = readdirSync('/proc').filter(
    name => /^\d+$/.test(name) && Number(name) !== process.pid,
  )
  return pids.filter(pid => {
    try {
      const status = readFileSync(`/proc/${pid}/status`, 'utf8')
      if (/^State:\s+Z/m.test(status)) return false
      return readFileSync(`/proc/${pid}/environ`, 'utf8').includes(testDir.dataDir)
    } catch (cause) {
      // The process has exited meanwhile, or is a kernel thread.
      const { code = '' } = cause as NodeJS.ErrnoException
      expect(['ENOENT', 'ESRCH', 'EACCES']).toContain(code)
      return false
    }
  })
}

/** Tests the limits that apply at every isolation level. */
export function testLimits(levelMax: 'namespaces' | 'process'): void {
  describe(`hostile functions, ${levelMax}`, () => {
    openAll(levelMax)

    test('endless allocation is killed and reported as out of memory', async () => {
      const instance = await start({ memoryMb: 128 })
      await expect(attempt(instance, 'allocate')).rejects.toThrow()
      expect(await instance.exited).toMatchObject({ outOfMemory: true })
    })

    test('opening files endlessly is stopped by the limit', async () => {
      const { count: opened, value } = await attempt(await start(), 'many-files')
      expect(value).toBe('EMFILE')
      expect(opened).toBeLessThan(350)
    })

    test('1 GB of output neither grows fnd nor blocks the neighbour', async () => {
      const instance = await start()
      const before = process.memoryUsage().rss
      const logging = attempt<unknown>(instance, 'log', 1024)
      let responses = 0
      let isOver = false
      void logging.then(() => {
        isOver = true
      })
      while (!isOver) {
        expect(await attempt<unknown>(neighbour, 'hello')).toBe('hello')
        responses += 1
      }
      expect(responses).toBeGreaterThan(10)
      expect(await logging).toBe(1024)
      expect((process.memoryUsage().rss - before) / mib).toBeLessThan(100)
    })

    test('an endless line does not block the function', async () => {
      const instance = await start()
      expect(await attempt<unknown>(instance, 'log-endless-line', 32)).toBe(32)
    })

    test('an endless loop does not delay the stop', async () => {
      const instance = await start()
      const spinning = attempt(instance, 'spin').catch(() => 'broken')
      await Bun.sleep(50)
      await instance.stop(50)
      expect(await spinning).toBe('broken')
      expect((await instance.exited).signal).toBe('SIGKILL')
    })

    test('ignoring signals does not prevent the stop', async () => {
      const instance = await start()
      expect(await attempt<unknown>(instance, 'deaf')).toBe('deaf')
      await instance.stop(50)
      expect((await instance.exited).signal).toBe('SIGKILL')
    })

    test('an exit is detected although the output was closed', async () => {
      const instance = await start()
      expect(await attempt<unknown>(instance, 'close-output')).toBe('closed')
      await expect(attempt(instance, 'exit', 9)).rejects.toThrow()
      expect((await instance.exited).code).toBe(9)
    })

    test('an exit in a call fails the call', async () => {
      const instance = await start()
      await expect(attempt(instance, 'exit', 4)).rejects.toThrow()
      expect(await instance.exited).toMatchObject({ code: 4, outOfMemory: false })
    })
  })
}
afterAll(() => testDir.remove())
