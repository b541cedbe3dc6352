import { expect, test } from 'bun:test'
import type { FnRoute } from '../../../src/store/state/state.ts'
import { GroupPlacement } from '../../../src/volumes/groups/placement.ts'

test('a job on the volume of a member does not wait on behalf of that member', async () => {
  const asked: string[][] = []
  const waitForOthers = async (_: string, users: FnRoute[]): Promise<void> =>
    void asked.push(users.map(({ fn }) => fn.name))
  const deps = { cluster: { store: { onTable: () => undefined } }, groups: { waitForOthers } }
  const users = { members: { of: () => ['db1', 'job'].map(name => ({ fn: { name } })) } }
  const placement = new GroupPlacement(deps as never, users as never, () => expect.unreachable())
  await placement.waitForOthers('shop/db1', ['job'])
  await placement.waitForOthers('shop/db1')
  expect(asked).toEqual([['job'], ['db1', 'job']])
})
