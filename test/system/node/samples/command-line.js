import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { promisify } from 'node:util'
import { failure, sample } from './support/observe.js'
import { temporaryDir } from './support/streams.js'

/** Runs a script with the runtime's own command, and returns what it prints. */
async function run(source, flags = [], variables = {}) {
  const cwd = await temporaryDir()
  await writeFile(`${cwd}/script.js`, source)
  const options = { cwd, env: { ...process.env, ...variables } }
  return (await promisify(execFile)(process.execPath, [...flags, 'script.js'], options)).stdout
}

const print = (expression, ...rest) =>
  run(
    `try { console.log(String(${expression})) } catch (error) { console.log(error.name) }`,
    ...rest,
  )

const isStable = process.allowedNodeEnvironmentFlags.has('--permission')
const permission = [isStable ? '--permission' : '--experimental-permission', '--allow-fs-read=*']

export default sample({
  permission: () => print(`require('fs').writeFileSync('file', '') ?? 'written'`, permission),
  frozenIntrinsics: () => print('Object.isFrozen(Array.prototype)', ['--frozen-intrinsics']),
  disableProto: () => print(`'__proto__' in {}`, ['--disable-proto=delete']),
  noCodeFromStrings: () => print(`eval('1')`, ['--disallow-code-generation-from-strings']),
  tlsVersion: () => print(`require('tls').DEFAULT_MIN_VERSION`, ['--tls-min-v1.3']),
  timeZone: () => print('new Date(0).getHours()', [], { TZ: 'Asia/Tokyo' }),
  locale: () => print('1234.5.toLocaleString()', [], { LC_ALL: 'de_DE.UTF-8' }),
  sloppyScript: () => print('undeclared = 1'),
  sloppyModule: () => print('module.exports = undeclared = 1'),
  unhandledRejection: () => failure(run('Promise.reject(new Error())'), error => error.code),
  outputIsComplete: async () => (await run(`process.stdout.write('x'.repeat(1e6))`)).length,
})
