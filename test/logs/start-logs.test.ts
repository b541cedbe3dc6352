import { expect, test } from 'bun:test'
import { systemClock } from '../../src/base/time/clock.ts'
import type { FnSpec, Instance } from '../../src/exec/driver.ts'
import { type ServiceDriver, Starter, type StartRequest } from '../../src/exec/start/starter.ts'
import { openLog } from '../../src/exec/start/steps.ts'
import { pagesOf } from '../../src/logs/cluster/local.ts'
import { sourceOf } from '../../src/logs/local/log-line.ts'
import { CallOutput } from '../../src/logs/local/output.ts'
import { startLogsOf } from '../../src/logs/start-logs.ts'

type Outcome = 'starts' | 'fails' | 'is taken over'

test.each<[Partial<StartRequest>, Outcome, string[]]>([
  [{ purpose: 'instance' }, 'starts', ['web']],
  [{ purpose: 'instance' }, 'fails', ['web']],
  [{}, 'starts', []],
  [{}, 'fails', ['trial']],
  [{ isProbe: true }, 'fails', []],
  [{ isProbe: true }, 'is taken over', ['web']],
  [{ purpose: 'exec' }, 'fails', []],
])('the last words of %j that %s are stored under %j', async (given, outcome, processes) => {
  const limits = { callLogBytesMax: 1000, logBytesMax: 2 ** 20 }
  const output = new CallOutput({ limits, clock: systemClock })
  await using store = output.store
  const exit = Promise.withResolvers<unknown>()
  const driver: Partial<ServiceDriver> = {
    takes: () => true,
    async start(_, id) {
      await output.output(id, 'stdout', Buffer.from('no newline'))
      if (outcome === 'fails') throw new Error('it does not start')
      return { exited: exit.promise } as Instance
    },
  }
  const logs = startLogsOf(output, { copyFor: () => undefined })
  const starter = new Starter([driver as ServiceDriver], [openLog({ logs })])
  const spec = { ...sourceOf({ fnId: 'f' }), isService: true } as FnSpec
  const { signal } = new AbortController()
  const request: StartRequest = {
    spec,
    id: 'i',
    purpose: 'trial',
    process: 'web',
    signal,
    ...given,
  }

  const started = starter.startInstance(request)
  if (outcome === 'fails') await expect(started).rejects.toThrow('it does not start')
  else if (outcome === 'starts') await started
  else await starter.takeOver({ ...request, purpose: 'instance' }, await started)
  exit.resolve(undefined)
  await exit.promise

  const range = { after: 0, before: store.mark() + 1 }
  const pages = pagesOf(output, { filter: {}, range, isBackward: false, linesMax: 10 })
  expect((await Array.fromAsync(pages)).flat().map(line => line.process)).toEqual(processes)
})
