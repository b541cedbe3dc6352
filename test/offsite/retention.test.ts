/** Compares the kept points with a history from which nothing is ever deleted. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { namePoint } from '../../src/offsite/bucket/names.ts'
import { type MarkedPoint, pointAt, pointsToKeep } from '../../src/offsite/bucket/retention.ts'
import { seeded } from '../seed.ts'

const minuteMs = 60_000
const hourMs = 60 * minuteMs
const dayMs = 24 * hourMs
const weekMs = 7 * dayMs
const mondayMs = Date.parse('2026-01-05T00:00:00Z')
const promised = [
  [hourMs, 24],
  [dayMs, 7],
  [weekMs, 5],
] as const

class Model {
  nowMs = mondayMs + 1
  /** How far the node's clock is ahead. */
  skewMs = 0
  /** Each period that has a wrong date may take the place of the oldest kept one. */
  readonly misdated: MarkedPoint[] = []
  readonly history: MarkedPoint[] = []
  kept: MarkedPoint[] = []
  isComplete = true

  add(isManual = false): MarkedPoint {
    const name = namePoint(this.history.length + 1, this.nowMs + this.skewMs, this.isComplete)
    const point = { ...name, isManual, isProtected: false }
    this.history.push(point)
    if (this.skewMs !== 0) this.misdated.push(point)
    this.kept = pointsToKeep([...this.kept, point])
    return point
  }

  /** A successor starts from an earlier point. */
  takeOver(laterCount: number): void {
    for (const point of this.kept.slice(-laterCount)) Object.assign(point, { isProtected: true })
  }

  release(): void {
    for (const point of this.history) Object.assign(point, { isProtected: false })
  }

  findFault(): string | undefined {
    const { history, kept } = this
    const required = [
      ...history.filter(point => point.isManual).slice(-12),
      ...history.filter(point => !point.isManual).slice(-12),
      ...history.filter(point => point.isProtected),
      ...history.filter(point => point.isComplete).slice(-1),
    ]
    const dropped = required.find(point => !kept.includes(point))
    if (dropped) return `${dropped.name} was dropped`
    const unprotected = kept.filter(point => !point.isProtected)
    if (unprotected.length > 12 + 12 + 26 + 9 + 7 + 1)
      return `${unprotected.length} points are kept`
    const wrong = this.#boundaries().find(ms => pointAt(kept, ms) !== this.#currentAt(ms))
    return wrong === undefined ? undefined : `${new Date(wrong).toISOString()} has another state`
  }

  #boundaries(): number[] {
    return promised.flatMap(([ms, count]) => {
      const lastMs = this.nowMs - ((this.nowMs - mondayMs) % ms)
      const rightly = this.history.filter(point => !this.misdated.includes(point))
      const firstNumber = rightly.findLast(one => one.createdMs <= lastMs - count * ms)?.number ?? 0
      const recent = this.misdated.filter(({ number }) => number > firstNumber)
      const taken = new Set(recent.map(({ createdMs }) => Math.ceil((createdMs - mondayMs) / ms)))
      return Array.from({ length: count + 1 - taken.size }, (_, back) => lastMs - back * ms)
    })
  }

  /** Before the first point with a true date, nothing is promised. */
  #currentAt(ms: number): MarkedPoint | undefined {
    const point = this.history.findLast(one => one.createdMs <= ms && !this.misdated.includes(one))
    return point ?? pointAt(this.kept, ms)
  }
}

const event: fc.Arbitrary<Event> = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({
      changes: fc.integer({ min: 1, max: 40 }),
      everyMs: fc.constantFrom(5000, 10 * minuteMs, 47 * minuteMs, hourMs, 7 * hourMs, dayMs),
    }),
  },
  { weight: 3, arbitrary: fc.record({ idleMs: fc.integer({ min: 1, max: 4 * weekMs }) }) },
  { weight: 3, arbitrary: fc.record({ manual: fc.integer({ min: 1, max: 5 }) }) },
  { weight: 2, arbitrary: fc.record({ isComplete: fc.boolean() }) },
  { weight: 1, arbitrary: fc.record({ skewMs: fc.constantFrom(-2000 * weekMs, 900 * weekMs) }) },
  { weight: 1, arbitrary: fc.record({ takeOver: fc.integer({ min: 1, max: 20 }) }) },
  { weight: 1, arbitrary: fc.record({ release: fc.constant(true) }) },
)

interface Event {
  readonly changes?: number
  readonly everyMs?: number
  readonly idleMs?: number
  readonly manual?: number
  readonly isComplete?: boolean
  readonly skewMs?: number
  readonly takeOver?: number
  readonly release?: boolean
}

function apply(model: Model, one: Event): void {
  const addAfter = (ms: number, count: number, isManual = false) => {
    for (let at = 0; at < count; at++) {
      model.nowMs += ms
      model.add(isManual)
    }
  }
  if (one.changes) addAfter(one.everyMs ?? 0, one.changes)
  else if (one.manual) addAfter(minuteMs, one.manual, true)
  else if (one.idleMs) model.nowMs += one.idleMs
  else if (one.takeOver) model.takeOver(one.takeOver)
  else if (one.release) model.release()
  else if (one.skewMs) {
    model.skewMs = one.skewMs
    addAfter(10 * minuteMs, 8)
    model.skewMs = 0
  } else model.isComplete = one.isComplete === true
}

test('over months, every kept hour, day and week gives the state of its start', async () => {
  const property = fc.property(fc.array(event, { minLength: 60, maxLength: 60 }), events => {
    const model = new Model()
    for (const one of events) {
      apply(model, one)
      if (one.release) model.add()
      expect(model.findFault()).toBeUndefined()
    }
  })
  await fc.assert(property, seeded(8))
}, 120_000)

test('data that stood for three weeks outlasts a busy month after the mistake', () => {
  const model = new Model()
  model.add()
  model.nowMs += 10 * minuteMs
  const imported = model.add()
  model.nowMs += 3 * weekMs
  const mistakeMs = model.nowMs
  apply(model, { changes: 144 * 30, everyMs: 10 * minuteMs })
  expect(pointAt(model.kept, mistakeMs - dayMs)).toBe(imported)
})

test('a point that a wrong clock has dated back stands for no later time', () => {
  const model = new Model()
  const right = model.add()
  model.skewMs = -mondayMs
  model.add()
  expect(pointAt(model.kept, model.nowMs + dayMs)).toBe(right)
})

test('the last complete point outlasts months of incomplete ones', () => {
  const model = new Model()
  const complete = model.add()
  model.isComplete = false
  apply(model, { changes: 400, everyMs: 7 * hourMs })
  expect(model.kept[0]).toBe(complete)
})
