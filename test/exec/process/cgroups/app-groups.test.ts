import { afterEach, expect, test } from 'bun:test'
import { readdirSync } from 'node:fs'
import { AppGroups } from '../../../../src/exec/process/cgroups/app-groups.ts'
import { scratchDir } from '../../../files.ts'

const dir = scratchDir()
afterEach(() => expect(readdirSync(dir)).toEqual([]))

test("an app's instances share one group, which goes with the last of them", async () => {
  const groups = new AppGroups(`${dir}/`)
  const [a1, a2, b] = await Promise.all([
    groups.add('i1', 'A'),
    groups.add('i2', 'A'),
    groups.add('i3', 'B'),
  ])
  expect(a1.appDir).toBe(a2.appDir)
  expect(b.appDir).not.toBe(a1.appDir)
  await Promise.all([a1.remove(), b.remove()])
  expect(readdirSync(a2.appDir)).toEqual(['i2'])
  await a2.remove()
})

test('an instance may start at any moment of the removal of the previous one', async () => {
  const groups = new AppGroups(`${dir}/`)
  const churn = async (name: string) => {
    for (let i = 0; i < 50; i++) await (await groups.add(name, 'A')).remove()
  }
  await Promise.all([churn('i1'), churn('i2')])
})

test('a group that cannot be prepared is removed, and the next start tries again', async () => {
  const failures = [new Error('refused')]
  const groups = new AppGroups(`${dir}/`, async () => {
    for (const failure of failures.splice(0)) throw failure
  })
  await expect(groups.add('i1', 'A')).rejects.toThrow('refused')
  await (await groups.add('i2', 'A')).remove()
})
