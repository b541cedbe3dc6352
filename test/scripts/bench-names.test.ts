import { expect, test } from 'bun:test'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { benchmarks } from '../../bench/names.ts'

const dir = join(import.meta.dir, '../../bench')
const names = Object.keys(benchmarks)
const bench = (...args: string[]) => $`${process.execPath} ${dir}/run.ts ${args}`.quiet().nothrow()

test('every benchmark has a program, and a row in bench/README.md', () => {
  expect(names.filter(name => !existsSync(join(dir, `${name}.ts`)))).toEqual([])
  const rows = readFileSync(join(dir, 'README.md'), 'utf8').match(/(?<=^\| `)[\w-]+/gm) ?? []
  expect([...rows, 'record'].sort()).toEqual(names.toSorted())
})

test('without a name, the command lists the names', async () => {
  const { exitCode, stdout } = await bench()
  expect(exitCode).toBe(0)
  expect([...(`${stdout}`.match(/(?<=^ {2})\S+/gm) ?? [])]).toEqual(names)
})

test('a file that is no benchmark is refused', async () => {
  const { exitCode, stderr } = await bench('page')
  expect(exitCode).toBe(2)
  expect(`${stderr}`).toStartWith('There is no benchmark named page.')
})

test("a program gets its arguments, and its exit code is the command's", async () => {
  const { exitCode, stderr } = await bench('record', 'none')
  expect(exitCode).toBe(2)
  expect(`${stderr}`).toStartWith('The page has no table of none.')
})
