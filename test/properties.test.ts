/** Seeded properties of fnd's parsers. Each test writes a known value as text and reads it back. */
import { describe, expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { CliError } from '../src/base/cli-error.ts'
import { FndError } from '../src/base/errors.ts'
import { formatAddress, isHostPort, parseAddress, parseListen } from '../src/base/parse/address.ts'
import { parseDuration, parseSeconds } from '../src/base/parse/duration.ts'
import { parseSize } from '../src/base/parse/size.ts'
import { readJsonLines } from '../src/base/streams/json-lines.ts'
import { parseEnv } from '../src/cli/env-file.ts'
import { escapeVariables, expandVariables } from '../src/cli/project/variables.ts'
import { parseBatch } from '../src/gateway/queued/batch.ts'
import { readText } from '../src/http/read-body.ts'
import type { Fn } from '../src/model/objects.ts'
import { nextStart, timesError } from '../src/model/schedules/cron.ts'
import { seeded } from './seed.ts'

const textOf = (...parts: string[]) => fc.string({ unit: fc.constantFrom(...parts), maxLength: 20 })
const between = (min: number, max: number) => fc.integer({ min, max })

describe('env files', () => {
  const any = textOf(...'ab n=#$:\'"`\\\n\tä😀')
  const inQuotes = (quote: string) =>
    any.map(text => text.replaceAll(quote, '')).map(value => [quote + value + quote, value])
  const value = fc.oneof(
    inQuotes("'"),
    inQuotes('`'),
    any.map(text => [`"${text.replace(/["\\]/g, '\\$&').replace('\n', '\\n')}"`, text]),
    any
      .map(text => text.replace(/[#\n]/g, '').replace(/^[\s'"`]+|\s+$/g, ''))
      .map(text => [text, text]),
  )
  const entry = fc.record({
    before: fc.constantFrom('', '  ', 'export ', '\n', "# it's a note\n"),
    name: fc.stringMatching(/^[A-Z\d_][\w.-]{0,8}$/),
    equals: fc.constantFrom('=', ' = ', '=\t', ': '),
    value,
    after: fc.constantFrom('', ' ', ' # "note"'),
  })

  test('any value is read back, in any kind of quotes', async () => {
    const property = fc.property(fc.array(entry), fc.constantFrom('\n', '\r\n'), (all, eol) => {
      const lines = all.map(one => one.before + one.name + one.equals + one.value[0] + one.after)
      const read: unknown = parseEnv('f', lines.join('\n').replaceAll('\n', eol), () => {})
      expect(read).toEqual(all.map(one => [one.name, one.value[1]]))
    })
    await fc.assert(property, seeded())
  })

  test('any text is read, or refused with a line and without its values', async () => {
    const property = fc.property(textOf('\nA=', '\n', '=hush', ...' #\'"`\\'), text => {
      try {
        parseEnv('f', text, warning => expect(warning).not.toContain('hush'))
      } catch (error) {
        if (!(error instanceof CliError)) throw error
        expect(error.message).toMatch(/^f:\d+: (?!.*hush)/)
      }
    })
    await fc.assert(property, seeded())
  })
})

test('an exported value is deployed unchanged, whatever variables it seems to have', async () => {
  const property = fc.property(textOf('${', '${A', ':-', ...'$A{}-?+a'), text => {
    expect(expandVariables('f', escapeVariables(text), { A: 'set' })).toBe(text)
  })
  await fc.assert(property, seeded(1000))
})

describe('durations and sizes', () => {
  const unitsMs = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }
  const part = fc.tuple(between(0, 99_999), fc.constantFrom(...Object.entries(unitsMs)))
  const duration = fc.array(part, { minLength: 1, maxLength: 4 }).map(parts => ({
    text: parts.map(([count, [unit]]) => count + unit).join(''),
    ms: parts.reduce((sum, [count, [, ms]]) => sum + count * ms, 0),
  }))

  test('a duration is the sum of its parts', async () => {
    const property = fc.property(duration, ({ text, ms }) => {
      expect(parseDuration(text)).toBe(ms)
      expect(parseSeconds(text)).toBe(ms % 1000 === 0 ? ms / 1000 : undefined)
    })
    await fc.assert(property, seeded())
  })

  test('decimal seconds are exact to the millisecond', async () => {
    const property = fc.property(fc.nat(), ms => {
      expect(parseDuration((ms / 1000).toFixed(3))).toBe(ms)
    })
    await fc.assert(property, seeded())
  })

  test('a stray character anywhere makes a duration invalid', async () => {
    const stray = fc.constantFrom(...'-+, eMwy\n')
    const property = fc.property(duration, fc.nat(), stray, ({ text }, place, character) => {
      const at = place % (text.length + 1)
      expect(parseDuration(text.slice(0, at) + character + text.slice(at))).toBeUndefined()
    })
    await fc.assert(property, seeded())
  })

  test('a size is exact or refused', async () => {
    const units = ['B', 'kb', 'MiB', ' GB', 'TiB']
    const property = fc.property(fc.nat(), between(0, 4), (count, power) => {
      const bytes = BigInt(count) * 1024n ** BigInt(power)
      expect(parseSize(`${count}${units[power]}`)).toBe(
        bytes < 2n ** 53n ? Number(bytes) : undefined,
      )
    })
    await fc.assert(property, seeded())
  })
})

describe('addresses', () => {
  const host = fc.oneof(fc.ipV4(), fc.ipV6(), fc.stringMatching(/^[a-w][a-z\d]{0,9}\.example$/))

  test('an address is read back, unless its port is too high', async () => {
    const property = fc.property(fc.record({ host, port: between(1, 70_000) }), address => {
      const text = formatAddress(address)
      const expected = address.port <= 65_535 ? address : undefined
      expect([parseAddress(text, 0), parseListen(text)]).toEqual([expected, expected])
    })
    await fc.assert(property, seeded())
  })

  test('an accepted address means the same in a URL', async () => {
    const parts = textOf('a', 'b.c', '[::1]', ':81', ...'[]:@/#?\\ 9')
    const property = fc.property(parts, text => {
      if (!isHostPort(text)) return
      const { port, username, pathname, search, hash } = new URL(`http://${text}`)
      expect([Number(port || 80), username + pathname + search + hash]).toEqual([
        parseAddress(text, 80)?.port as number,
        '/',
      ])
    })
    await fc.assert(property, seeded(1000))
  })
})

describe('cron', () => {
  interface Field {
    readonly text: string
    readonly values: readonly number[]
  }
  const span = (from: number, to: number, step = 1) =>
    Array.from({ length: Math.floor((to - from) / step) + 1 }, (_, at) => from + at * step)

  function field(min: number, max: number, names: readonly string[] = []): fc.Arbitrary<Field> {
    const item = fc
      .tuple(between(min, max), between(min, max), between(1, max - min), between(0, 5))
      .map(([a, b, step, form]): Field => {
        const [from, to] = [Math.min(a, b), Math.max(a, b)]
        const forms = [
          { text: `${a}`, values: [a] },
          { text: names[a - min] ?? `${a}`.padStart(2, '0'), values: [a] },
          { text: `${from}-${to}`, values: span(from, to) },
          { text: `${from}-${to}/${step}`, values: span(from, to, step) },
          { text: `${a}/${step}`, values: span(a, max, step) },
          { text: `*/${step}`, values: span(min, max, step) },
        ]
        return forms[form] as Field
      })
    const list = fc.array(item, { minLength: 1, maxLength: 3 }).map(items => ({
      text: items.map(one => one.text).join(),
      values: items.flatMap(one => one.values).sort((a, b) => a - b),
    }))
    return fc.oneof(fc.constant({ text: '*', values: span(min, max) }), list)
  }

  type Fields = readonly [Field, Field, Field, Field, Field]
  const dayMs = 86_400_000

  /** Tries every day. Nine years include a 29 February. */
  function expectedStart([minute, hour, day, month, weekday]: Fields, afterMs: number): number {
    const firstMs = afterMs - (afterMs % dayMs)
    for (let ms = firstMs; ms < firstMs + 9 * 366 * dayMs; ms += dayMs) {
      const date = new Date(ms)
      const isDay = day.values.includes(date.getUTCDate())
      const isWeekday = weekday.values.some(one => one % 7 === date.getUTCDay())
      const isEither = day.text !== '*' && weekday.text !== '*'
      const matches = isEither ? isDay || isWeekday : isDay && isWeekday
      if (!matches || !month.values.includes(date.getUTCMonth() + 1)) continue
      const starts = hour.values.flatMap(h => minute.values.map(m => ms + (h * 60 + m) * 60_000))
      const later = starts.filter(one => one > afterMs)
      if (later.length > 0) return Math.min(...later)
    }
    return Number.POSITIVE_INFINITY
  }

  test('the next start is the first minute that matches', async () => {
    const oneOf = (...values: number[]) =>
      fc.constantFrom(...values.map(one => ({ text: `${one}`, values: [one] })))
    // The ends of short months get extra weight.
    const fields = fc.tuple(
      field(0, 59),
      field(0, 23),
      fc.oneof(field(1, 31), oneOf(1, 29, 30, 31)),
      fc.oneof(
        field(1, 12, 'JAN feb Mar APR MAY JUN JUL AUG SEP OCT NOV DEC'.split(' ')),
        oneOf(2, 3, 4),
      ),
      field(0, 7, 'SUN mon Tue WED THU FRI SAT'.split(' ')),
    )
    const time = between(0, 2 ** 29).map(seconds => Date.UTC(2024, 0) + seconds * 1000)
    const property = fc.property(fields, time, (all, afterMs) => {
      const times = { cron: all.map(one => one.text).join(' '), zone: 'UTC' }
      const expected = expectedStart(all, afterMs)
      expect([times.cron, nextStart(times, afterMs)]).toEqual([times.cron, expected])
    })
    await fc.assert(property, seeded(200))
  })

  test('any text is a schedule that starts, or is refused with a reason', async () => {
    const part = textOf('MON', ...'*/-,?L#W0157').map(text => text.slice(0, 3) || '*')
    const property = fc.property(fc.array(part, { minLength: 4, maxLength: 6 }), parts => {
      const times = { cron: parts.join(' '), zone: 'UTC' }
      const error = timesError(times)
      if (error === undefined) expect(nextStart(times, 0)).toBeWithin(1, 2 ** 53)
      else expect(error).toStartWith('has ')
    })
    await fc.assert(property, seeded(100))
  })
})

describe('NDJSON', () => {
  const context = { fn: {} as Fn, headers: new Headers(), callbackHosts: [], nowMs: 0 }
  const number = fc.stringMatching(/^-?[1-9]\d{0,25}(\.\d{1,5})?(e\d{1,3})?$/)
  const text = fc.oneof(fc.string({ unit: 'binary' }), textOf('"body":', ...'{}[],\\"\n\u2028'))
  const json = fc
    .tuple(text, number, fc.json({ maxDepth: 2 }))
    .map(([key, digits, any]) => `{${JSON.stringify(key)} : [${digits}, ${any}], "body":1}`)
  const body = fc.oneof(
    text.map(one => ({ field: `"body":${JSON.stringify(one)}`, bytes: Buffer.from(one) })),
    fc.oneof(json, number).map(one => ({ field: `"body" : ${one} `, bytes: Buffer.from(one) })),
    fc.uint8Array().map(one => {
      const bytes = Buffer.from(one)
      return { field: `"body_base64":"${bytes.toString('base64')}"`, bytes }
    }),
  )

  function inPieces(bytes: Uint8Array, size: number): ReadableStream<Uint8Array> {
    return new ReadableStream({
      start(sink) {
        for (let at = 0; at < bytes.length; at += size) sink.enqueue(bytes.slice(at, at + size))
        sink.close()
      },
    })
  }
  const receive = (bytes: Uint8Array, size: number) =>
    readText(new Request('http://x', { method: 'POST', body: inPieces(bytes, size) }), 2 ** 22)

  test('a batch keeps every byte and digit', async () => {
    const calls = fc.array(fc.tuple(body, number, fc.boolean()), { minLength: 1, maxLength: 4 })
    const eol = fc.constantFrom('\n', '\r\n', '\n\n')
    const property = fc.property(calls, eol, between(5, 200), async (all, end, size) => {
      const lines = all.map(([{ field }, id, isFirst]) => {
        const headers = `"headers":{"x-id":${id}}`
        return isFirst ? `{${field},${headers}}` : `{${headers},${field}}`
      })
      const read = parseBatch(await receive(Buffer.from(lines.join(end)), size), context)
      expect(read.map(one => [one.body, /x-id: (.*)/.exec(one.lines)?.[1]])).toEqual(
        all.map(([{ bytes }, id]) => [bytes, id]),
      )
    })
    await fc.assert(property, seeded(150))
  })

  test('a damaged batch is read or refused, and never with bytes replaced', async () => {
    const line = '{"body":{"a":["ä",1]},"headers":{"b":2},"delay":"1s"}\n{"body":"😀"}'
    const property = fc.property(fc.nat(), between(0, 255), async (at, byte) => {
      const bytes = Buffer.from(line)
      bytes[at % bytes.length] = byte
      try {
        const read = parseBatch(await receive(bytes, 7), context)
        expect(read.map(one => String(one.body)).join()).not.toContain('\ufffd')
      } catch (error) {
        if (!(error instanceof FndError)) throw error
        expect([error.status, error.message]).toEqual([400, expect.stringMatching(/line \d/)])
      }
    })
    await fc.assert(property, seeded())
  })

  test('a stream of lines is read back, wherever it is cut', async () => {
    const property = fc.property(fc.array(text), between(1, 50), async (values, size) => {
      const bytes = Buffer.from(values.map(one => `\n${JSON.stringify(one)}\n`).join(''))
      expect(await Array.fromAsync(readJsonLines(inPieces(bytes, size)))).toEqual(values)
    })
    await fc.assert(property, seeded(100))
  })
})
