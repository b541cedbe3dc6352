/** What a build makes, and from which parts. Pure: the machine that builds is an argument. */

export interface Machine {
  readonly os: 'linux' | 'darwin' | 'windows'
  readonly cpu: 'x64' | 'arm64'
  /** Only Linux has one. */
  readonly libc?: 'glibc' | 'musl'
}

export interface Target extends Machine {
  readonly name: string
  /** Built from src/client.ts, without the server. */
  readonly isClient: boolean
}

export interface PackageFile {
  /** The name of an npm package. */
  readonly name: string
  readonly file: string
}

/** The executable for a machine: the whole of fnd on Linux, and the client elsewhere. */
export function targetFor(machine: Machine): Target {
  const { os, cpu, libc } = machine
  const name = `${os}-${cpu}${libc === 'musl' ? '-musl' : ''}`
  return { ...machine, name, isClient: os !== 'linux' }
}

const releasedMachines: readonly Machine[] = [
  { os: 'linux', cpu: 'x64', libc: 'glibc' },
  { os: 'linux', cpu: 'arm64', libc: 'glibc' },
  { os: 'linux', cpu: 'x64', libc: 'musl' },
  { os: 'linux', cpu: 'arm64', libc: 'musl' },
  { os: 'darwin', cpu: 'arm64' },
  { os: 'darwin', cpu: 'x64' },
  { os: 'windows', cpu: 'x64' },
]

export const releasedTargets: readonly Target[] = releasedMachines.map(targetFor)

/** `platform` and `arch` are those of `process`. Throws for a machine that cannot build fnd. */
export function machineOf(platform: string, arch: string, hasGlibc: boolean): Machine {
  if (arch === 'x64' || arch === 'arm64') {
    if (platform === 'linux') return { os: 'linux', cpu: arch, libc: hasGlibc ? 'glibc' : 'musl' }
    if (platform === 'darwin') return { os: 'darwin', cpu: arch }
    if (platform === 'win32') return { os: 'windows', cpu: arch }
  }
  throw new Error(
    `fnd builds on Linux, macOS and Windows, on x64 or arm64, and not on ${platform} ${arch}`,
  )
}

/** What `--target` accepts. `client` is the client for the host, whatever its system. */
export function targetsOn(host: Machine): Target[] {
  return [...releasedTargets, { ...host, name: 'client', isClient: true }]
}

/** Whether the Bun that builds is also the target's. Only then does the build get bytecode. */
export function runsOn(target: Machine, host: Machine): boolean {
  return target.os === host.os && target.cpu === host.cpu && target.libc === host.libc
}

export function extensionOf({ os }: Machine): string {
  return os === 'windows' ? '.exe' : ''
}

/** The name of the executable in `dist`. */
export function outputName(target: Target, host: Machine): string {
  const suffix = target.name === targetFor(host).name ? '' : `-${target.name}`
  return `fnd${suffix}${extensionOf(target)}`
}

export function bunOf(target: Machine): PackageFile {
  const cpu = target.cpu === 'arm64' ? 'aarch64' : 'x64'
  const name = `@oven/bun-${target.os}-${cpu}${target.libc === 'musl' ? '-musl' : ''}`
  return { name, file: `bin/bun${extensionOf(target)}` }
}

export function lmdbAddonOf({ cpu, libc }: Machine): PackageFile {
  return { name: `@lmdb/lmdb-linux-${cpu}`, file: `node.napi.${libc}.node` }
}

/** Where the host may have the C++ runtime of a target with glibc. */
export function cxxFolders(target: Machine, host: Machine): string[] {
  if (host.os !== 'linux') return []
  const triple = target.cpu === 'arm64' ? 'aarch64-linux-gnu' : 'x86_64-linux-gnu'
  return runsOn(target, host)
    ? [`/usr/lib/${triple}`, `/lib/${triple}`, '/usr/lib64', '/usr/lib']
    : [`/usr/lib/${triple}`, `/usr/${triple}/lib`]
}

/** Matches the absolute path of a source file, with the separators of any host. */
export function sourcePattern(path: string): RegExp {
  return new RegExp(`${`/${path}`.replaceAll('.', '\\.').replaceAll('/', '[\\\\/]')}$`)
}
