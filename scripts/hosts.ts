/** `npm run test:hosts -- NAME...` runs `dist/fnd` on these systems, or on all. Needs root. */
import { mkdtempSync, rmSync } from 'node:fs'
import { CannotRunError } from '../test/system/cannot-run.ts'
import { hostChecks } from '../test/system/hosts/checks.ts'
import { cannotRunCode } from './release/results.ts'
import { prepareSystem } from './system-packages.ts'

const known = Object.keys(hostChecks)
const names = process.argv.slice(2)
if (!names.every(name => known.includes(name))) {
  console.error(`The systems are: ${known.join(' ')}`)
  process.exit(2)
}
const problem =
  process.arch === 'x64'
    ? await prepareSystem(['test/system/packages.txt', 'test/system/hosts/packages.txt'])
    : 'The other systems need an x64 machine.'
if (problem !== undefined) {
  console.error(problem)
  process.exit(cannotRunCode)
}

for (const [name, check] of Object.entries(hostChecks)) {
  if (names.length > 0 && !names.includes(name)) continue
  const scratch = mkdtempSync('/var/tmp/fnd-hosts-')
  try {
    console.log(`${name} has passed: ${await check(scratch)}`)
  } catch (error) {
    if (error instanceof CannotRunError) {
      const [reason, ...details] = error.message.split('\n')
      console.error([...details, `${name} cannot run here: ${reason}`].join('\n'))
      process.exitCode ||= cannotRunCode
    } else {
      console.error(`${name} has failed:`, error)
      process.exitCode = 1
    }
  } finally {
    rmSync(scratch, { recursive: true })
  }
}
// Reserved ports would keep the process alive.
process.exit()
