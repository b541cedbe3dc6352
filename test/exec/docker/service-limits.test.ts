import { expect, test } from 'bun:test'
import { assert } from '../../../src/base/errors.ts'
import { readConfig } from '../../../src/config/config.ts'
import { serviceLimitsOf, withServiceLimits } from '../../../src/exec/docker/service/limits.ts'
import { ulimitList } from '../../../src/model/services/ulimits.ts'

const most = { pidsLimit: 2 ** 22, ulimits: ulimitList.read('nofile=9:-1,memlock=-1') ?? [] }
const strict = {
  FN_MAX_PIDS: '20',
  FND_MAX_LOCKED_MEMORY: '4096',
  FND_MAX_SERVICE_OPEN_FILES: '99',
}

test.each([
  ['the defaults', {}, {}, false, '4096 500:500 8388608:8388608', 0],
  ['the default maxima', most, {}, false, '16384 9:1048576 -1:-1', 2],
  ["the host's maxima", most, {}, true, '16384 9:1048576 9000000:9000000', 3],
  ["the operator's defaults", {}, strict, false, '200 99:99 4096:4096', 0],
  ["the operator's maxima", most, strict, false, '200 9:99 4096:4096', 3],
])('a service gets %s', (_, settings, env, isCappedByHost, expected, noteCount) => {
  const read = readConfig({}, env)
  assert(read.ok, 'the variables are valid')
  const facts = { config: read.config.docker, openFiles: 500, hostMaxOf: () => 9e6, isCappedByHost }
  const limits = serviceLimitsOf(settings, facts)
  const { PidsLimit, Ulimits = [] } = withServiceLimits({ Ulimits: [{ Name: 'nofile' }] }, limits)
  expect([PidsLimit, ...Ulimits.map(one => `${one.Soft}:${one.Hard}`)].join(' ')).toBe(expected)
  expect(limits.notes).toHaveLength(noteCount)
})
