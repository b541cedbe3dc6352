/**
 * Points npm's link `fnd` to fnd.sh. package.json must name a Node script, because npm's shims on
 * Windows start the interpreter of its first line. Elsewhere the shell script is better: `sudo`
 * may not find Node.
 */
import * as fs from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

export const shellScript = fileURLToPath(new URL('fnd.sh', import.meta.url))
const nodeScript = fileURLToPath(new URL('../scripts/fnd.mjs', import.meta.url))

/** Changes nothing unless `command` is a link that leads to this package's Node script. */
export function relink(command) {
  if (!fs.existsSync(command) || fs.realpathSync(command) !== nodeScript) return
  if (!fs.lstatSync(command).isSymbolicLink()) return
  const target = fs.readlinkSync(command)
  const next = resolve(fs.realpathSync(dirname(command)), target)
  // npm's link is the last of a chain. The others belong to the user.
  if (fs.lstatSync(next).isSymbolicLink()) return relink(next)
  // Another first use has changed the link in the meantime.
  if (fs.realpathSync(next) !== nodeScript) return
  const draft = `${command}.${process.pid}`
  try {
    // A package that was packed on Windows has no executable files.
    fs.chmodSync(shellScript, 0o755)
    fs.symlinkSync(join(target, '../../packaging/fnd.sh'), draft)
    fs.renameSync(draft, command)
  } catch (error) {
    // Another user installed it, so the command goes on starting through Node.
    if (!['EACCES', 'EPERM', 'EROFS'].includes(error.code)) throw error
  }
}
