import { expect, test } from 'bun:test'
import { assert } from '../../../src/base/errors.ts'
import { readConfig } from '../../../src/config/config.ts'
import {
  type PidsFacts,
  pidsLimitOn,
  uidProcessesMaxOn,
} from '../../../src/exec/process/limits/pids-limit.ts'

function execOf(env: Record<string, string>) {
  const read = readConfig({}, env)
  assert(read.ok, 'the variables are valid')
  return read.config.exec
}

function factsOf(env: Record<string, string>, more: Partial<PidsFacts> = {}): PidsFacts {
  return { ...execOf(env).processLimits, hostMax: 100_000, enforcedBy: 'cgroup', ...more }
}

const asking = (pidsLimit: number, isService = false) => ({ isService, service: { pidsLimit } })

test.each([
  [{}, [1024, 16_384], [4096, 16_384]],
  [{ FND_MAX_PIDS: '60' }, [60, 60], [600, 600]],
  [{ FN_MAX_PIDS: '50' }, [50, 50], [500, 500]],
  [{ FND_MAX_SERVICE_PIDS: '2000' }, [1024, 2000], [2000, 2000]],
  [{ FND_MAX_PIDS: '60', FND_MAX_SERVICE_PIDS: '5000' }, [60, 60], [600, 5000]],
  [{ FND_MAX_PIDS: '60', FND_MAX_SERVICE_PIDS: '100' }, [60, 60], [600, 100]],
])(
  'with %j, a function gets %j by default and at most, and a service %j',
  (env, ofFunction, ofService) => {
    const limits = [false, true].map(isService =>
      [{ isService }, asking(2 ** 22, isService)].map(spec => pidsLimitOn(factsOf(env), spec).max),
    )
    expect(limits).toEqual([ofFunction, ofService])
  },
)

test('the defaults that are built into containers stay, so that an upgrade adopts them', () => {
  expect(execOf({})).toMatchObject({ pidsMax: 50, openFilesMax: 350 })
  expect(execOf({}).processLimits.openFilesMax).toBe(1024)
  const given = execOf({ FND_MAX_OPEN_FILES: '99' })
  expect([given.openFilesMax, given.processLimits.openFilesMax]).toEqual([99, 99])
})

test.each([
  [{}, {}, 3000, undefined, 'raise pids_limit, up to'],
  [{ FND_MAX_PIDS: '60' }, {}, 60, 'that FND_MAX_PIDS allows', "raise the node's FND_MAX_PIDS"],
  [{}, { hostMax: 900 }, 899, 'that the host allows', 'LimitNPROC'],
  [{}, { enforcedBy: undefined }, 3000, 'has no effect', 'raise pids_limit'],
])('with %j and %j, a pids_limit of 3000 gives %d', (env, more, max, note, advice) => {
  expect(pidsLimitOn(factsOf(env, more), asking(3000))).toEqual({
    max,
    note: note && expect.stringContaining(note),
    advice: expect.stringContaining(advice),
  })
})

test.each([
  ['cgroup', false, 10_000],
  ['rlimit', false, 1024],
  ['rlimit', true, 10_000],
] as const)('by %s, and with a shared uid %p, RLIMIT_NPROC is %d', (enforcedBy, isShared, max) => {
  const facts = factsOf({}, { enforcedBy, hostMax: 10_000 })
  expect(uidProcessesMaxOn(facts, pidsLimitOn(facts), isShared)).toBe(max)
})
