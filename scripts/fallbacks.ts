/**
 * `npm run test:fallbacks -- NAME [WORD...]` runs the tests of volumes, services and deploys with a
 * server that has to use this fallback. Words select among them. Needs root.
 */
import { chmodSync, copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Workspace } from '../test/deploy/workspace.ts'
import { Fnd } from '../test/e2e/fnd.ts'
import { deployService } from '../test/exec/service/setup.ts'
import { type Fallback, fallbacks, outsideFolders, ownTests } from './release/fallbacks.ts'
import { cannotRunCode } from './release/results.ts'
import { prepareSystem } from './system-packages.ts'
import { root } from './testing/command.ts'
import type { Counts } from './testing/job.ts'
import { exitWithCounts, runSteps } from './testing/runner.ts'
import { cases, hasSharedSuites } from './testing/shared-suites.ts'
import { fileJob } from './testing/test-jobs.ts'

/** Returns a script that stands in for `dist/fnd`. */
function writeStandIn({ launch }: Fallback): string {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-fallback-'))
  process.on('exit', () => rmSync(dir, { recursive: true }))
  // The checkout may be readable only by root.
  chmodSync(dir, 0o755)
  copyFileSync(join(root, 'dist/fnd'), join(dir, 'executable'))
  const script = `#!/bin/sh
    temporary='${tmpdir()}'
    set -- '${dir}/executable' "$@"
    ${launch}\n`
  writeFileSync(join(dir, 'fnd'), script, { mode: 0o755 })
  return join(dir, 'fnd')
}

async function checkInForce(standIn: string, { evidence }: Fallback): Promise<void> {
  await using fnd = new Fnd()
  await fnd.start(standIn)
  await (await deployService(fnd)).run('1')
  using user = new Workspace(fnd, {})
  const { stdout } = await user.run('doctor')
  const seen = fnd.logText() + stdout
  if (!evidence.test(seen)) throw new Error(`The server does not say ${evidence}:\n${seen}`)
}

async function main(): Promise<Counts> {
  const [name = '', ...words] = process.argv.slice(2)
  const fallback = fallbacks[name]
  if (fallback === undefined) throw new Error(`Name one of: ${Object.keys(fallbacks).join(' ')}`)
  if (!fallback.hasOwnTests && !hasSharedSuites) {
    console.log(`${name} cannot run here: it has only cases of the optional suites`)
    process.exit(cannotRunCode)
  }
  const problem = await prepareSystem()
  if (problem !== undefined) throw new Error(problem)
  const standIn = writeStandIn(fallback)
  await checkInForce(standIn, fallback)

  const bun = ['env', `FND_BINARY=${standIn}`, process.execPath]
  const leftOut = Object.keys(fallback.leftOut)
  const jobs = [
    ...(fallback.hasOwnTests ? ownTests.map(file => fileJob(file, { bun })) : []),
    ...(hasSharedSuites ? outsideFolders : []).map(folder =>
      cases(`faults/${folder}`, { program: standIn, selects: name => !leftOut.includes(name) }),
    ),
  ].filter(job => words.length === 0 || words.some(word => job.name.includes(word)))
  if (jobs.length === 0) throw new Error('There is no test to run.')
  for (const [one, reason] of Object.entries(fallback.leftOut))
    console.log(`left out: ${one}, because ${reason}`)
  return await runSteps([{ name, jobs }], { onPassed: () => undefined })
}

await exitWithCounts(main)
