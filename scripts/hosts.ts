/** `npm run test:hosts -- NAME...` runs `dist/fnd` on these systems, or on all. Needs root. */
import { mkdtempSync, rmSync } from 'node:fs'
import { hostChecks } from '../test/system/hosts/checks.ts'
import { prepareSystem } from './system-packages.ts'

const known = Object.keys(hostChecks)
const names = process.argv.slice(2)
const problem = names.every(name => known.includes(name))
  ? await prepareSystem(['test/system/packages.txt', 'test/system/hosts/packages.txt'])
  : `The systems are: ${known.join(' ')}`
if (problem !== undefined) {
  console.error(problem)
  process.exit(2)
}

for (const [name, check] of Object.entries(hostChecks)) {
  if (names.length > 0 && !names.includes(name)) continue
  const scratch = mkdtempSync('/var/tmp/fnd-hosts-')
  try {
    console.log(`${name} has passed: ${await check(scratch)}`)
  } catch (error) {
    console.error(`${name} has failed:`, error)
    process.exitCode = 1
  } finally {
    rmSync(scratch, { recursive: true })
  }
}
// Reserved ports would keep the process alive.
process.exit()
