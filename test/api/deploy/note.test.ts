import { expect, test } from 'bun:test'
import type { AdminRequest } from '../../../src/api/access/admin-request.ts'
import { noteApi } from '../../../src/api/deploy/note.ts'
import { routerOf } from '../../../src/api/handlers.ts'
import { IdSource } from '../../../src/base/ids/ids.ts'
import { systemClock } from '../../../src/base/time/clock.ts'
import type { Outcome } from '../../../src/store/state/applied.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { openApi } from '../harness.ts'

const path = '/fnd/v1/cluster/note'

test('only a build that simulates the next version of fnd has the route', async () => {
  await using api = await openApi()
  expect((await api.call('POST', path, { text: 'x' })).status).toBe(404)
})

test('only the text is proposed', async () => {
  await using api = await openApi()
  const proposed: Command[] = []
  const propose = async (command: Command): Promise<Outcome> => {
    proposed.push(command)
    return { ok: true, object: null }
  }
  const app = routerOf(
    noteApi(
      {
        config: api.config,
        clock: systemClock,
        ids: new IdSource(systemClock, { machine: 1n, counter: 0 }),
        guard: { adminRequestOf: () => ({ propose }) as AdminRequest },
        state: api.store.state,
      },
      255,
    ),
  )
  const answerTo = (body: object) =>
    app.handle(
      new Request(`http://fnd.test${path}`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(body),
      }),
    )
  expect((await answerTo({ text: 'x', other: 1 })).status).toBe(204)
  expect((await answerTo({ text: 1 })).status).toBe(422)
  expect(proposed).toEqual([{ type: 'cluster.note', text: 'x' }])
})
