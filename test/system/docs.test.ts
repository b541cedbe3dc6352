/** The manual's examples that need a system package: python3, a C compiler, or Node in /usr. */

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { $ } from 'bun'
import { Workspace } from '../deploy/workspace.ts'
import { sharedFnd } from '../e2e/fnd.ts'
import { examplesOf } from '../e2e/project.ts'
import { withClosedHost } from '../launcher.ts'

const examples = Object.fromEntries([
  ...examplesOf('docs/fn/contract.md'),
  ...examplesOf('docs/topics/existing-code.md'),
])

const node = sharedFnd({ ...withClosedHost, FND_HOT_START_TIMEOUT_MSECS: '60000' })

test('the Python server is deployed unchanged and says hello', async () => {
  using work = new Workspace(node, { 'app.py': examples['app.py'] ?? '' })
  const { url } = await work.json('deploy --exec app.py')
  expect(await work.get(`${url}?name=Ada`)).toBe('Hello Ada')
})

test('the Node program implements the contract', async () => {
  using work = new Workspace(node, { 'program.mjs': examples['program.mjs'] ?? '' })
  expect(await work.ok('run --exec program.mjs -d abc')).toContain('hello from program, 3 bytes')
})

test('the C program compiles without warnings and implements the contract', async () => {
  using work = new Workspace(node, { 'program.c': examples['program.c'] ?? '' })
  await $`gcc -Wall -Wextra -Werror -o ${join(work.dir, 'program')} program.c`.cwd(work.dir)
  expect(await work.ok('run --exec program -d abc')).toBe('hello, I got 3 bytes\n')
})
