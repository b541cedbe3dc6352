import { DateTime } from 'luxon'
import { failure, sample } from './support/observe.js'

const instant = new Date('2024-03-31T01:30:00Z')
const format = (locale, options) => instant.toLocaleString(locale, { timeZone: 'UTC', ...options })

export default sample({
  currencies: () =>
    ['de-DE', 'en-IN', 'ja-JP'].map(locale =>
      (1234567.895).toLocaleString(locale, { style: 'currency', currency: 'EUR' }),
    ),
  dates: () =>
    ['en-US', 'en-GB', 'de-DE', 'th-TH'].map(locale => format(locale, { dateStyle: 'long' })),
  times: () => [format('en-US'), format('en-US', { dateStyle: 'medium', timeStyle: 'short' })],
  sorting: () =>
    ['de', 'sv'].map(locale =>
      ['z', 'ä', 'a10', 'a2'].sort(new Intl.Collator(locale, { numeric: true }).compare),
    ),
  words: () =>
    [...new Intl.Segmenter('ja', { granularity: 'word' }).segment('今日は晴れ')].map(
      one => one.segment,
    ),
  relative: () => new Intl.RelativeTimeFormat('pl').format(-5, 'day'),
  skippedHour: () => DateTime.fromISO('2024-03-31T02:30', { zone: 'Europe/Berlin' }).toISO(),
  unknownZone: () => failure(() => format('en', { timeZone: 'Mars/Base' })),
  defaults: () => [new Intl.NumberFormat().resolvedOptions().locale, (1234.5).toLocaleString()],
  parsedDates: () =>
    ['2024-03-31 01:30 +0200', 'Sun, 31 Mar 24 01:30 EST', '2024-03-31T01:30:00.123456Z'].map(
      Date.parse,
    ),
})
