import { expect, test } from 'bun:test'
import { findMissingProgram } from '../../../src/exec/readiness/missing-program.ts'

async function outputOf(command: readonly string[]): Promise<string> {
  const { stdout, stderr } = Bun.spawnSync([...command])
  return `${stdout}${stderr}`.trim()
}

test.each([
  ['absent -f x', 'absent'],
  ['absent "a;b" >/dev/null 2>&1 || exit 1', 'absent'],
  ['echo ping | absent && true', 'absent'],
  ['/etc/passwd', '/etc/passwd'],
  ['cat /absent', undefined],
  ['absent || cat /absent', undefined],
  ['cat /absent || absent', undefined],
  ['cd /bin && ./false', undefined],
  ['A=1 false', undefined],
  ['exit 127', undefined],
])('the shell line %s lacks %p', async (line, expected) => {
  const command = ['/bin/sh', '-c', line]
  expect(await findMissingProgram(command, await outputOf(command), outputOf)).toBe(expected)
})

test.each([
  ['OCI runtime exec failed: exec: "curl": executable file not found in $PATH', 'curl'],
  ['exec /usr/bin/curl: exec format error', 'curl'],
  ['curl: (22) The requested URL returned error: 404 Not Found', undefined],
  ['OCI runtime exec failed: open /run/state: no such file or directory', undefined],
])('the output %s shows the lack of %p', async (output, expected) => {
  expect(await findMissingProgram(['curl'], output, outputOf)).toBe(expected)
})
