/** Tells from its header which platform a binary was built for. Pure. */

/** In the words of npm's `--os`, `--cpu` and `--libc`. What is not known is absent. */
export interface Platform {
  readonly os: string
  readonly cpu?: string | undefined
  readonly libc?: string | undefined
}

type Names = Readonly<Record<number, string>>

const elfCpus: Names = {
  3: 'ia32',
  21: 'ppc64',
  22: 's390x',
  40: 'arm',
  62: 'x64',
  183: 'arm64',
  243: 'riscv64',
  258: 'loong64',
}
const elfSystems: Names = { 2: 'netbsd', 6: 'sunos', 9: 'freebsd', 12: 'openbsd' }
const machCpus: Names = { 7: 'ia32', 16777223: 'x64', 16777228: 'arm64' }
const peCpus: Names = { 332: 'ia32', 34404: 'x64', 43620: 'arm64' }

/** The names of the libraries that an ELF file needs normally lie within this many bytes. */
export const headerBytes = 2 ** 20

/** Undefined for a file in none of the formats ELF, Mach-O and PE. */
export function platformOfBinary(start: Buffer): Platform | undefined {
  const bytes = start.length < 64 ? Buffer.concat([start], 64) : start
  const magic = bytes.toString('hex', 0, 4)
  if (magic === '7f454c46') {
    const machine = bytes[5] === 2 ? bytes.readUInt16BE(18) : bytes.readUInt16LE(18)
    const os = elfSystems[bytes[7] ?? 0] ?? 'linux'
    return { os, cpu: elfCpus[machine], libc: os === 'linux' ? libcOf(bytes) : undefined }
  }
  if (/^c[ef]faedfe$/.test(magic)) return { os: 'darwin', cpu: machCpus[bytes.readUInt32LE(4)] }
  // A universal binary, for several CPUs.
  if (/^cafebab[ef]$|^feedfac[ef]$/.test(magic)) return { os: 'darwin' }
  if (!magic.startsWith('4d5a')) return undefined
  const at = bytes.readUInt32LE(60)
  const hasHeader = at + 6 <= bytes.length && bytes.toString('latin1', at, at + 4) === 'PE\0\0'
  return { os: 'win32', cpu: hasHeader ? peCpus[bytes.readUInt16LE(at + 4)] : undefined }
}

/** A file that names both, or neither, may load with either. */
function libcOf(bytes: Buffer): string | undefined {
  const isGlibc = bytes.includes('\0GLIBC_2.')
  const isMusl = bytes.includes('\0libc.musl-')
  if (isGlibc === isMusl) return undefined
  return isGlibc ? 'glibc' : 'musl'
}

export function fits(binary: Platform, node: Platform): boolean {
  return (['os', 'cpu', 'libc'] as const).every(
    part => binary[part] === undefined || node[part] === undefined || binary[part] === node[part],
  )
}

const systemNames: Readonly<Record<string, string>> = {
  linux: 'Linux',
  darwin: 'macOS',
  win32: 'Windows',
}

export function describePlatforms(platforms: readonly Platform[]): string {
  const names = platforms.map(({ os, cpu, libc }) =>
    [systemNames[os] ?? os, cpu, libc && `(${libc})`].filter(Boolean).join(' '),
  )
  return [...new Set(names)].join(' and ')
}
