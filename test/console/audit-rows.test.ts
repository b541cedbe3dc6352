import { expect, test } from 'bun:test'
import { cursorOf } from '../../src/api/queue/page.ts'
import { auditPageOf, auditRowsOf } from '../../src/console/lib/audit-rows.ts'
import type { WireAuditRecord } from '../../src/wire/operations/access.ts'

/** Each line is `second actor action app/object summary`, oldest first. Ids count from 1. */
function recordsOf(...lines: string[]): WireAuditRecord[] {
  const records = lines.map((line, at) => {
    const [second, actor = '', action = '', target = '', ...words] = line.split(' ')
    const [app, object] = target.split('/')
    const origin = {
      id: at + 1,
      time: new Date(Number(second) * 1000).toISOString(),
      address: '::1',
      node: 1,
    }
    return {
      ...origin,
      actor,
      action,
      app: app || null,
      object: object || null,
      summary: words.join(' '),
    }
  })
  return records.reverse()
}

const rowsOf = (...lines: string[]) =>
  auditRowsOf(recordsOf(...lines)).map(row => row.records.map(one => one.id).join(' '))

const upload = '0 ci bundle.upload /hash'
const trial = '0 ci fn.trial shop/pay'
const deploy = '0 ci fn.deploy shop/pay code changed'

test('each deploy is a row, and so is an attempt that failed', () => {
  expect(rowsOf(upload, trial, upload, trial, deploy, trial, deploy, deploy)).toEqual([
    '8',
    '7 6',
    '5 4 3',
    '2 1',
  ])
})

test('a release command that failed is not hidden in the next deploy', () => {
  const release = (summary: string) => `0 ci fn.release shop/pay ${summary}`
  const lines = ['started', 'failed', 'started', 'done'].map(release)
  expect(rowsOf(...lines, deploy)).toEqual(['5 4 3', '2 1'])
})

test("a project's deploy is one row", () => {
  const rows = rowsOf(
    upload,
    upload,
    '1 ci app.deploy shop created',
    '1 ci app.deploy shop redis enable',
    '2 ci fn.trial shop/a',
    '3 ci fn.deploy shop/a v1 deployed by app.deploy',
    '3 ci fn.delete shop/b deleted by app.deploy',
    '3 ci app.deploy shop a: created; b: deleted',
  )
  expect(rows).toEqual(['8 7 6 5 4 3 2 1'])
})

test.each([
  '0 ops fn.trial shop/pay',
  '0 ci fn.trial blog/pay',
  '0 ci fn.trial shop/cart',
  '0 ci secrets.update shop/pay KEY set',
  '0 ci refused shop/pay',
])('a deploy does not hide %j', other => {
  expect(rowsOf(trial, other, deploy)).toEqual(['3 1', '2'])
})

test('an upload that is old, or precedes other work, is not part of a deploy', () => {
  expect(rowsOf(upload, '0 ci fn.update shop/cart', deploy)).toEqual(['3', '2', '1'])
  expect(rowsOf(upload, '3600 ci fn.deploy shop/pay')).toEqual(['2', '1'])
})

test('a page ends between two deploys', () => {
  const records = recordsOf(trial, deploy, trial, deploy, trial, deploy)
  const page = (next: string | undefined, size: number, given = records) => {
    const { rows, next: cursor } = auditPageOf(given, next, size)
    return [rows.length, cursor]
  }
  expect(page(undefined, 3)).toEqual([3, undefined])
  expect(page(undefined, 1)).toEqual([1, cursorOf('5')])
  expect(page('more', 25)).toEqual([2, cursorOf('3')])
  expect(page('more', 25, records.slice(0, 2))).toEqual([1, 'more'])
  expect(page('more', 25, [])).toEqual([0, 'more'])
})
