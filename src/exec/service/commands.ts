/** The commands that a service finds on its PATH, and the rest of its environment. */
import { chmodSync, existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { shellQuote } from '../../base/text.ts'
import { preloadFlag, preloadName } from '../../runtime/fixes/names.ts'
import { preloadSource } from '../../runtime/fixes/source.ts'
import { cutDestroyedResponses, rethrowHandlerErrors } from '../../runtime/node-errors.ts'
import { nodeHeapFlags } from '../process/languages/heaps.ts'
import {
  baseEnv,
  type Env,
  keepPreloadLine,
  runtimeEnv,
  runtimeScript,
} from '../process/specs/environment.ts'
import { packageManagerSource } from './package-manager/source.ts'
import { serveExportsOnlyAsBun } from './preload.ts'
import type { Workspace } from './workspace.ts'

export const sandboxCommandsDir = '/.fnd/commands'

/** Procfiles are written for bash, which Heroku runs them with. */
export const shellPath = existsSync('/bin/bash') ? '/bin/bash' : '/bin/sh'

/**
 * Node 26 has removed these aliases, which old packages still load, such as those of a new Sails
 * app. `require` searches NODE_PATH last, so only a call that would fail finds them.
 */
const streamModules = ['Duplex', 'PassThrough', 'Readable', 'Transform', 'Writable'].map(name => [
  `modules/_stream_${name.toLowerCase()}.js`,
  `module.exports = require('node:stream').${name}\n`,
])

/** Writes the commands to `dir`. `seenDir` and `fndPath` are paths as instances see them. */
export function writeCommands(dir: string, seenDir: string, fndPath: string): void {
  const scriptsPath = shellQuote(`${seenDir}/scripts.js`)
  const runner = `BUN_BE_BUN=1 ${shellQuote(fndPath)} --no-env-file ${scriptsPath}`
  const preloadPath = join(seenDir, preloadName)
  const runScript = (tool: string) =>
    `command=$(BUN_OPTIONS= ${runner} ${tool} "$@") || exit; eval "$command"; exit`
  const manager = (name: string) => [`any/${name}`, `#!/bin/sh\n${runScript(name)}\n`]
  const files = Object.entries({
    // The last wrapper of `Bun.serve` is called first, and so can see who has called.
    [preloadName]: `${preloadSource};
(${rethrowHandlerErrors})(${cutDestroyedResponses});
(${serveExportsOnlyAsBun})()\n`,
    'scripts.js': packageManagerSource,
    'any/bun': runtimeScript(fndPath, preloadPath, 'FND_AS_NODE='),
    // Under the name `node`, Bun takes Node's arguments, except these. It ignores NODE_OPTIONS.
    'embedded/node': `#!/bin/sh
${keepPreloadLine(preloadPath)}
case $1 in
-v | --version) echo ${process.version}; exit ;;
'' | -) [ -t 0 ] || {
  [ $# -eq 0 ] || shift
  BUN_BE_BUN=1 FND_AS_NODE=1 exec ${shellQuote(fndPath)} run --no-env-file - "$@"
} ;;
--run) shift; ${runScript('node run')} ;;
esac
BUN_BE_BUN=1 FND_AS_NODE=1 exec ${shellQuote(`${seenDir}/node`)} $NODE_OPTIONS "$@"
`,
    // Start scripts often replace NODE_OPTIONS.
    'host/node': `#!/bin/sh
case $NODE_OPTIONS in
*max?old?space?size*) ;;
*) export NODE_OPTIONS="$FND_NODE_HEAP $NODE_OPTIONS" ;;
esac
rest=\${PATH##*/commands/host}
exec "$(PATH=\${rest#:}; command -v node)" "$@"
`,
    ...Object.fromEntries(['npm', 'npx', 'yarn', 'pnpm', 'pnpx', 'bunx'].map(manager)),
    ...Object.fromEntries(streamModules),
    // Outside the sandbox, a parent directory may belong to a package of ES modules.
    'modules/package.json': '{ "type": "commonjs" }\n',
  })
  rmSync(dir, { recursive: true, force: true })
  for (const [name, text] of files) {
    const path = join(dir, name)
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, String(text))
    for (const one of [dir, dirname(path), path]) chmodSync(one, 0o755)
  }
  symlinkSync(fndPath, join(dir, 'node'))
}

export interface EnvironmentFacts {
  readonly workspace: Pick<Workspace, 'root' | 'home' | 'tmp'>
  readonly cwd: string
  readonly commandsDir: string
  readonly memoryMb: number
  /** The directory of the host's `node`; undefined for the embedded runtime. */
  readonly nodeDir: string | undefined
  /** The directory of the embedded runtime's transpiler cache, if it has one. */
  readonly cacheDir: string | undefined
}

/** The defaults, which the manifest and the config override. */
export function serviceEnv(facts: EnvironmentFacts): Env {
  const { workspace, cwd, commandsDir, nodeDir, cacheDir } = facts
  const { root, home, tmp } = workspace
  const path = [join(cwd, '.venv/bin'), join(cwd, 'venv/bin')]
  for (let dir = cwd; dir.startsWith(root); dir = dirname(dir)) {
    path.push(join(dir, 'node_modules/.bin'))
  }
  const nodeDirs = nodeDir ? [join(commandsDir, 'host'), nodeDir] : [join(commandsDir, 'embedded')]
  path.push(join(commandsDir, 'any'), ...nodeDirs, baseEnv.PATH)
  const preload = preloadFlag(join(commandsDir, preloadName))
  // These variables also reach the processes that are started by `process.execPath`.
  const embedded = { BUN_BE_BUN: '1', BUN_OPTIONS: `--no-install ${preload}` }
  const onNode = {
    FND_NODE_HEAP: nodeHeapFlags(facts.memoryMb),
    NODE_PATH: join(commandsDir, 'modules'),
  }
  return {
    ...baseEnv,
    ...runtimeEnv,
    ...(nodeDir === undefined ? embedded : onNode),
    ...(cacheDir !== undefined && { BUN_RUNTIME_TRANSPILER_CACHE_PATH: cacheDir }),
    PATH: path.join(':'),
    HOME: home,
    TMPDIR: tmp,
    XDG_RUNTIME_DIR: tmp,
  }
}

/** Sinatra and Puma prefer APP_ENV, so its default must not hide the config's other choice. */
export function withConfig(defaults: Env = {}, config: Env): Env {
  const mode = config.RAILS_ENV ?? config.RACK_ENV
  return { ...defaults, ...(defaults.APP_ENV && mode && { APP_ENV: mode }), ...config }
}
