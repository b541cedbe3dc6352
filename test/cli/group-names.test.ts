/** Commands that need a member of a replica group, and get the name of the group. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { Fnd } from '../e2e/fnd.ts'
import { GroupProject } from '../rollout/groups/project.ts'
import { runInProcess } from './in-process.ts'

const resources = new AsyncDisposableStack()
let server: Fnd

beforeAll(async () => {
  server = resources.use(new Fnd())
  await server.start()
  const user = resources.use(new GroupProject(server))
  user.describe({ count: 2 })
  await user.ok('deploy')
}, 120_000)
afterAll(() => resources.disposeAsync())

/** The exit codes and error codes are those of 0.8.0. */
test.each([
  ['volumes replace shop/db --yes', 5, undefined],
  ['volumes replace db --yes', 5, undefined],
  ['volumes snapshot shop/db', 5, undefined],
  ['volumes snapshots shop/db', 5, undefined],
  ['volumes restore shop/db 1 --yes', 5, undefined],
  ['volumes move shop/db 1', 5, undefined],
  ['volumes rescue shop/db dir --yes', 5, undefined],
  ['volumes acknowledge shop/db', 5, undefined],
  ['volumes cp shop/db:data/file file', 5, undefined],
  ['volumes merge shop/db1 shop/db --yes', 5, undefined],
  ['volumes rm shop/db --yes', 5, undefined],
  ['enter shop/db', 5, 'fn-not-found'],
  ['enter db', 2, undefined],
  ['exec db -- ls', 2, undefined],
  ['logs shop/db', 5, 'fn-not-found'],
  ['logs db', 5, 'app-not-found'],
  ['restart shop/db', 5, 'fn-not-found'],
  ['restart db', 2, undefined],
  ['stop shop/db', 5, 'fn-not-found'],
  ['stop db', 5, 'app-not-found'],
  ['start db', 5, 'app-not-found'],
  ['rollback shop/db', 5, 'fn-not-found'],
  ['fns show db', 2, undefined],
  ['call shop/db', 5, 'fn-not-found'],
  ['calls list shop/db', 5, 'fn-not-found'],
  ['schedules list shop/db', 5, 'fn-not-found'],
  ['config list db', 5, 'app-not-found'],
  ['secrets set shop/db A=b', 5, 'fn-not-found'],
])('fnd %s names the members', async (line, exitCode, code) => {
  const result = await runInProcess(['--json', ...line.split(' ')], { server })
  const { error } = JSON.parse(result.stderr)
  expect(error.message).toMatch(/^(shop\/)?db is a replica group/)
  expect(error.hint).toBe('name one of its members: shop/db1, shop/db2')
  expect([result.exitCode, error.code]).toEqual([exitCode, code])
})
