/** The parsers of durations, sizes and addresses, and their use in environment variables. */
import { expect, test } from 'bun:test'
import { isHostPort, parseAddress, parseListen } from '../../src/base/parse/address.ts'
import { parseMilliseconds, parseSeconds } from '../../src/base/parse/duration.ts'
import { mebibyte, parseSize } from '../../src/base/parse/size.ts'
import { readConfig } from '../../src/config/config.ts'

test.each([
  ['90', 90, 90],
  ['1h30m', 5400, 5_400_000],
  ['7d', 604_800, 604_800_000],
  ['1500ms', undefined, 1500],
  ['-1', undefined, -1],
  ['1.5', undefined, undefined],
  ['1h30', undefined, undefined],
  ['', undefined, undefined],
])('the duration %j is %p in seconds and %p in milliseconds', (text, seconds, ms) => {
  expect([parseSeconds(text), parseMilliseconds(text)]).toEqual([seconds, ms])
})

test.each([
  ['256', 256, 256],
  ['256MiB', 2 ** 28, 256],
  ['256 mb', 2 ** 28, 256],
  ['256m', 2 ** 28, 256],
  ['256Mi', 2 ** 28, 256],
  ['262144K', 2 ** 28, 256],
  ['1.5g', 1.5 * 2 ** 30, 1536],
  ['256i', undefined, undefined],
  ['1.5GiB', 1.5 * 2 ** 30, 1536],
  ['1KiB', 1024, undefined],
  ['7B', 7, undefined],
  ['1.5', undefined, undefined],
  ['-1MiB', undefined, undefined],
  ['99999TiB', undefined, 99_999 * 2 ** 20],
  ['MiB', undefined, undefined],
  ['', undefined, undefined],
])('the size %j is %p in bytes and %p in MiB', (text, bytes, mebibytes) => {
  expect([parseSize(text), parseSize(text, mebibyte)]).toEqual([bytes, mebibytes])
})

test.each([
  ['a.example:80', 'a.example 80', 'a.example 80', true],
  ['a.example', 'a.example 1', undefined, true],
  ['[::1]:80', '::1 80', '::1 80', true],
  ['[fe80::1%eth0]:80', undefined, 'fe80::1%eth0 80', false],
  [':80', undefined, '0.0.0.0 80', false],
  ['80', '80 1', '0.0.0.0 80', true],
  ['a:0', 'a 0', 'a 0', false],
  ['a:080', 'a 80', 'a 80', false],
  ['a:65536', undefined, undefined, false],
  ['::1', undefined, undefined, false],
])('the address %j: to connect %p, to listen %p, in a URL %p', (text, connect, listen, inUrl) => {
  const parsed = [parseAddress(text, 1), parseListen(text)]
  expect(parsed.map(one => one && `${one.host} ${one.port}`)).toEqual([connect, listen])
  expect(isHostPort(text)).toBe(inUrl)
})

test.each([
  ['FND_MAX_BUNDLE_SIZE', '1GiB', '1073741824'],
  ['FND_MAX_REQUEST_SIZE', '1000000B', '1e6'],
  ['FND_QUEUE_MAX_BODY', '1MiB', '1048576'],
  ['FN_MAX_FS_SIZE_MB', '2GiB', '2048'],
  ['FN_HOT_START_TIMEOUT_MSECS', '1m30s', '90000'],
  ['FN_FREEZE_IDLE_MSECS', '2s', '2000'],
  ['FND_DRAIN_TIMEOUT', '1h30m', '5400'],
])('%s=%s means the same as the plain number %s', (name, withUnit, plain) => {
  const result = readConfig({}, { [name]: withUnit })
  expect(result.ok).toBe(true)
  expect(result).toEqual(readConfig({}, { [name]: plain }))
  expect(result).not.toEqual(readConfig({}, {}))
})
