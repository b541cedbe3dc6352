import { expect, test } from 'bun:test'
import { hasProgramFailed, mayUseVolumes } from '../../../src/cli/checks/restore-advice.ts'
import type { WireFn } from '../../../src/wire/objects.ts'

const fnOf = (name: string, annotations: object = {}, config: object = {}): WireFn =>
  ({ name, annotations, config }) as WireFn
const db = fnOf('db', { 'fnd.io/tcp': '5432', 'fnd.io/volumes': 'data' })
const uploads = fnOf('uploads', { 'fnd.io/volumes': 'data' })

test.each([
  ['a service with a volume', uploads, [], true, true],
  ['a service beside a database', fnOf('web'), [db], true, true],
  ["a service beside another one's files", fnOf('web'), [uploads], true, false],
  ['a function beside a database', fnOf('hook'), [db], false, false],
  ['a function that depends on it', fnOf('hook', { 'fnd.io/depends-on': 'db' }), [db], false, true],
  [
    'a function that names it',
    fnOf('hook', {}, { URL: 'postgres://db:5432/a' }),
    [db],
    false,
    true,
  ],
])('data can stop %s: %#', (_, failed, others, isService, expected) => {
  expect(mayUseVolumes({ config: {} }, [failed, ...others], failed, isService)).toBe(expected)
})

test.each([
  ['shop/web does not start with this change, and keeps running as before: exit code 1', true],
  ['shop/web responds to GET / with 500; before this command, the status was 200', true],
  ['shop/web is down: it does not start: out of memory\n  exit code 1', false],
  ['shop/web is down: no node has memory for an instance', false],
  [
    'shop/web does not start with this change: its volume is on node 2, which does not respond',
    false,
  ],
])('only a failure of the program can come from data: %s', (message, expected) => {
  expect(hasProgramFailed(message)).toBe(expected)
})
