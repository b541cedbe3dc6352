/** Each known bug of `npm run mutations` can still be applied, and the simulation finds one. */
import { afterAll, expect, test } from 'bun:test'
import { rmSync } from 'node:fs'
import { copySources, mutate } from '../../scripts/mutation-copy.ts'
import { type Mutation, mutations } from '../../scripts/mutation-list.ts'

const dir = copySources()
afterAll(() => rmSync(dir, { recursive: true, force: true }))

test.each([...mutations])('$number: $name, can be applied', mutation => mutate(dir, mutation)())

test('the simulation finds the first', async () => {
  const restore = mutate(dir, mutations[0] as Mutation)
  const command = ['scripts/simulate.ts', '--from', '1', '--count', '30', '--until-failure']
  const child = Bun.spawn([process.execPath, ...command], { cwd: dir, stdout: 'pipe' })
  const output = await child.stdout.text()
  restore()
  expect(output).toMatch(/^after [1-9]\d* seeds:/m)
}, 300_000)
