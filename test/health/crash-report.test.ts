import { expect, test } from 'bun:test'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { CrashReport } from '../../src/health/crash-report.ts'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from '../e2e/fnd.ts'

test('a kill is reported by the next process only, and leaves the exit code alone', async () => {
  await using fnd = await Fnd.start()
  using user = new Workspace(fnd)
  expect(await user.ok('status')).not.toContain('crashed')
  await fnd.stop('SIGKILL')
  await fnd.start()
  expect(await user.ok('status --strict')).toMatch(
    /crashed before its start at 2\S+Z: it was killed/,
  )
  await fnd.stop()
  await fnd.start()
  expect(await user.ok('status')).not.toContain('crashed')
}, 120_000)

test('a fatal error is reported with its message', () => {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-crash-'))
  using _ = { [Symbol.dispose]: () => rmSync(dir, { recursive: true }) }
  const log = pino({ level: 'silent' })
  const first = new CrashReport(dir, log)
  first.recordFatal(new Error('EIO: i/o error, fsync\n    at flush'))
  const record = readFileSync(join(dir, 'current-run'))
  first[Symbol.dispose]()
  writeFileSync(join(dir, 'current-run'), record)
  using second = new CrashReport(dir, log)
  expect(second.warnings()).toMatchObject([
    { message: expect.stringMatching(/crashed at .* fatal error: EIO: i\/o error, fsync$/) },
  ])
})
