/** Simulates servers with a backlog of queued calls, and a visitor each second. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { ServiceLimit } from '../../../src/queue/pacing/service-limit.ts'

setDefaultTimeout(60_000)

const stepMs = 10
const runningMax = 100

interface Request {
  readonly workMs: number
  readonly sentMs: number
  readonly onEnd: (tookMs: number) => void
}

/** Workers that take requests in their order. */
class Workers {
  readonly waiting: Request[] = []
  readonly #count: number
  readonly #ends = new Map<Request, number>()

  constructor(count: number) {
    this.#count = count
  }

  step(nowMs: number): void {
    for (const [request, endMs] of this.#ends)
      if (endMs <= nowMs && this.#ends.delete(request)) request.onEnd(nowMs - request.sentMs)
    for (const request of this.waiting.splice(0, this.#count - this.#ends.size))
      this.#ends.set(request, nowMs + request.workMs)
  }
}

interface Server {
  readonly workers: number
  readonly taskMs: (number: number) => number
  readonly pageMs?: number
  /** Some visitor always has a request open. */
  readonly isVisited?: boolean
  /** Pages do not need the workers, which stand for something like database connections. */
  readonly isHidden?: boolean
  /** Whether a task gets 503 at once. */
  readonly refuses?: (running: number, number: number) => boolean
}

function simulate(
  { workers, taskMs, pageMs = 10, isHidden, refuses, isVisited = false }: Server,
  seconds = 200,
) {
  const limit = new ServiceLimit()
  const tasks = new Workers(workers)
  const pages = isHidden ? new Workers(Infinity) : tasks
  const seen = {
    started: 0,
    refused: 0,
    delayMsMax: 0,
    slowVisits: 0,
    runningBySecond: [] as number[],
  }
  let running = 0
  let nowMs = 0
  const visit = (onEnd: Request['onEnd']) =>
    pages.waiting.push({ workMs: pageMs, sentMs: nowMs, onEnd })
  const fill = (): void => {
    const next = running < runningMax ? limit.next(running, isVisited, nowMs) : 'wait'
    if (next === 'probe') {
      limit.probeSent(running, nowMs)
      visit(() => limit.probeEnded(true, nowMs))
    }
    if (next !== 'admit') return
    if (refuses?.(running, seen.started + seen.refused)) {
      seen.refused += 1
      return limit.callRefused(running + 1, nowMs)
    }
    const workMs = taskMs(seen.started++)
    const onEnd = (tookMs: number) => {
      seen.delayMsMax = Math.max(seen.delayMsMax, tookMs - workMs)
      limit.callEnded(tookMs, running--)
      fill()
    }
    running += 1
    limit.callStarted(nowMs)
    tasks.waiting.push({ workMs, sentMs: nowMs, onEnd })
    fill()
  }
  for (; nowMs < seconds * 1000; nowMs += stepMs) {
    if (nowMs % 50 === 0) fill()
    if (nowMs % 1000 === 500) {
      visit(tookMs => tookMs > 2 * pageMs + 250 && seen.slowVisits++)
      seen.runningBySecond.push(running)
    }
    tasks.step(nowMs)
    pages.step(nowMs)
  }
  const meanFrom = (second: number) =>
    seen.runningBySecond.slice(second).reduce((sum, one) => sum + one) / (seconds - second)
  return { ...seen, meanFrom }
}

const randomOf = (number: number) => Bun.hash.murmur32v3(String(number)) / 2 ** 32
/** From 20 ms to 20 s. */
const mixed = (number: number) => 20 * 1000 ** randomOf(number)

test.each([1000, 5000, 25_000])('one worker gets its tasks of %d ms one by one', ms => {
  const { runningBySecond, meanFrom } = simulate({ workers: 1, taskMs: () => ms })
  expect(Math.max(...runningBySecond)).toBe(1)
  expect(meanFrom(0)).toBeGreaterThan(0.95)
})

test('one worker never gets a task of mixed length behind a long one', () => {
  expect(simulate({ workers: 1, taskMs: mixed }, 2000).delayMsMax).toBeLessThan(1000)
})

test.each<[string, Omit<Server, 'workers'>]>([
  ['tasks of 5 s', { taskMs: () => 5000 }],
  ['tasks of 20 s', { taskMs: () => 20_000 }],
  ['mixed tasks', { taskMs: mixed }],
  ['a slow page', { taskMs: () => 5000, pageMs: 400 }],
])('eight threads with %s stay busy, and have room for visitors', (_, server) => {
  const { meanFrom, slowVisits, delayMsMax } = simulate({ workers: 8, ...server })
  expect(meanFrom(30)).toBeWithin(6, 8)
  expect(slowVisits).toBeLessThan(20)
  expect(delayMsMax).toBeLessThan(2000)
})

test.each<[string, Omit<Server, 'workers'>]>([
  ['tasks of 100 ms', { taskMs: () => 100 }],
  ['tasks of 500 ms', { taskMs: () => 500 }],
  ['tasks of 5 s', { taskMs: () => 5000 }],
  ['mixed tasks', { taskMs: mixed }],
  ['a rare short task', { taskMs: number => (number % 50 === 0 ? 10 : 2000) }],
  ['tasks that become longer', { taskMs: number => (number < 2000 ? 100 : 1000) }],
  ['a slow page that is always visited', { taskMs: () => 2000, pageMs: 300, isVisited: true }],
  ['a page as slow as its tasks', { taskMs: () => 2000, pageMs: 2000 }],
])('an event loop with %s gets all that it may', (_, server) => {
  expect(simulate({ workers: Infinity, ...server }, 90).meanFrom(30)).toBeGreaterThan(85)
})

test('tasks that take hours do not wait for each other', () => {
  const { runningBySecond } = simulate({ workers: Infinity, taskMs: () => 1e7 }, 300)
  expect(runningBySecond.at(-1)).toBe(runningMax)
})

test.each([1, 5, 20])('tasks of 5 s behind %d hidden connections end within 30 s', workers => {
  const { delayMsMax, started } = simulate({ workers, taskMs: () => 5000, isHidden: true }, 2000)
  expect(delayMsMax).toBeLessThan(25_000)
  expect(started).toBeGreaterThan(0.7 * workers * 400)
})

test.each([1, 3, 8])('%d workers get no flood of long tasks after many brief ones', workers => {
  const taskMs = (number: number) => (number < 300 ? 20 : 12_000)
  expect(simulate({ workers, taskMs }).delayMsMax).toBeLessThan(1000)
})

test('a server that sheds load refuses about one task a minute, and keeps room', () => {
  const server = { workers: 4, taskMs: () => 4000, isHidden: true }
  const { refused, meanFrom } = simulate({ ...server, refuses: running => running >= 4 })
  expect(refused).toBeWithin(1, 5)
  expect(meanFrom(30)).toBeWithin(2.9, 3.3)
})

test('tasks that get 503 for reasons of their own do not reduce a service to one at a time', () => {
  const refuses = (_: number, number: number) => randomOf(number) < 0.05
  const { meanFrom } = simulate({ workers: Infinity, taskMs: () => 2000, refuses }, 600)
  expect(meanFrom(300)).toBeGreaterThan(50)
})
