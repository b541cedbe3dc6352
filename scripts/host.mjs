/**
 * What differs between Linux, macOS and Windows for the scripts that run on plain Node, before Bun
 * is there. Pure: `platform` and `arch` are those of `process`. The types are in host.d.mts.
 */

/** Where in `node_modules` Bun is: after its package's install script has run, and before. */
export function bunFiles(platform, arch, isMusl) {
  const os = platform === 'win32' ? 'windows' : platform
  const name = `bun-${os}-${arch === 'arm64' ? 'aarch64' : arch}${isMusl ? '-musl' : ''}`
  return ['bun/bin/bun.exe', `@oven/${name}/bin/bun${os === 'windows' ? '.exe' : ''}`]
}

/** On Windows, npm is a batch file, which only a shell starts. No argument may need quotes. */
export function npmLaunch(args, platform) {
  if (platform !== 'win32') return { file: 'npm', args, shell: false }
  return { file: ['npm', ...args].join(' '), args: [], shell: true }
}

/**
 * The signals that a parent must pass on to its child. Ctrl-C in a terminal reaches both of them,
 * and a server takes a second SIGINT as the order to exit at once. Windows can only kill a process.
 */
export function signalsToForward(platform, hasTerminal) {
  if (platform === 'win32') return []
  return hasTerminal ? ['SIGTERM', 'SIGHUP'] : ['SIGTERM', 'SIGHUP', 'SIGINT', 'SIGQUIT']
}

/** What `npm start` or `npm test` says on a system where it cannot go on. */
export function linuxAdvice(script, platform) {
  if (platform === 'linux') return undefined
  const isWindows = platform === 'win32'
  const places = `on a Linux machine${isWindows ? ', in WSL 2,' : ''} or in a container`
  if (script === 'test') return `The tests need Linux. Run npm test ${places}.`
  return (
    `${isWindows ? 'dist\\fnd.exe' : 'dist/fnd'} is the client. ` +
    `The server needs Linux: run npm start ${places}.\n` +
    'To build a server here and copy it there, run: npm run build -- --target linux-x64'
  )
}
