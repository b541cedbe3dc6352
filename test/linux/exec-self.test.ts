import { expect, test } from 'bun:test'
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** Runs a program that describes itself before and after it has called `execSelfWith`. */
function observe(before = '') {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-exec-self-'))
  using _ = { [Symbol.dispose]: () => rmSync(dir, { recursive: true }) }
  symlinkSync(process.execPath, join(dir, 'linked'))
  const source = `import fs from 'node:fs'
    import { execSelfWith } from '${join(import.meta.dir, '../../src/linux/exec-self.ts')}'
    const read = name => fs.readFileSync('/proc/self/' + name, 'latin1')
    const describe = () => console.log(JSON.stringify({
      added: process.env.ADDED,
      kept: [process.pid, read('comm'), read('cmdline'), read('fdinfo/3'), read('fdinfo/9')],
      odd: /ODD=(.)/.exec(read('environ'))[1],
    }))
    describe()
    if (process.env.ADDED === undefined) {
      ${before}
      execSelfWith('ADDED', 'yes')
      describe()
    }`
  writeFileSync(join(dir, 'main.ts'), source)
  const line = `export ODD="$(printf '\\377')"; exec ./linked main.ts '' "$ODD" 3<main.ts 9<main.ts`
  const { stdout, stderr } = Bun.spawnSync(['sh', '-c', line], { cwd: dir })
  expect(String(stderr)).toBe('')
  const lines = String(stdout).trim().split('\n')
  return lines.map(one => JSON.parse(one))
}

test('the program keeps its pid, name, arguments, variables and inherited descriptors', () => {
  const [first, second] = observe()
  expect(second).toEqual({ added: 'yes', kept: first.kept, odd: '\xff' })
})

test('if it cannot start again, it goes on with its descriptors as they were', () => {
  const [first, second] = observe("fs.rmSync('linked')")
  expect(second).toEqual(first)
})
