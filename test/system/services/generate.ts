/** Makes applications with their frameworks' own tools. The installs need the npm registry. */

import { mkdirSync } from 'node:fs'
import { inRunnerNetwork } from '../runner-network.ts'

/** Runs the command that follows in a network that has only loopback. */
export const offline = `unshare --net sh -c 'ip link set lo up && exec "$@"' sh`

const env = {
  ...process.env,
  CI: '1',
  npm_config_ignore_scripts: 'true',
  // Without addresses in the lock file, an offline `npm ci` misses the cache.
  npm_config_omit_lockfile_registry_resolved: 'false',
  npm_config_audit: 'false',
  npm_config_fund: 'false',
  ASTRO_TELEMETRY_DISABLED: '1',
  NEXT_TELEMETRY_DISABLED: '1',
  NUXT_TELEMETRY_DISABLED: '1',
}

/** Resolves to the script's output, or rejects with it. */
export async function shell(script: string, cwd: string): Promise<string> {
  mkdirSync(cwd, { recursive: true })
  const child = Bun.spawn(['sh', '-ec', `exec 2>&1\n${script}`], { cwd, env, stdin: 'ignore' })
  const output = await child.stdout.text()
  if ((await child.exited) !== 0) throw new Error(`failed in ${cwd}:\n${output.slice(-4000)}`)
  return output
}

/** Arguments: the directory and the script. */
const generateOnce = `
  [ -d "$1" ] && exit
  rm -rf "$1.new"
  mkdir "$1.new"
  cd "$1.new"
  sh -ec "$2"
  mv "$1.new" "$1"`

/**
 * Returns the directory in which the script has run. It is kept for later runs, and for test files
 * that run at the same time. The script gets the runner's network, because a test may have none.
 */
export async function generated(name: string, script: string): Promise<string> {
  const cache = '/var/cache/fnd-tests'
  const dir = `${cache}/${name}-${Bun.hash(script).toString(16)}`
  const command = ['flock', '-o', `${dir}.lock`, 'sh', '-ec', generateOnce, 'sh', dir, script]
  const words = command.map(word => `'${word.replaceAll("'", `'\\''`)}'`)
  await shell([...inRunnerNetwork, ...words].join(' '), cache)
  return dir
}
