/** The parts of the host that instances can read besides its system directories. */
import { readdirSync, realpathSync, type Stats, statSync } from 'node:fs'
import { ignoreCodes, StartError } from '../../../base/errors.ts'
import { sharingRefusalOf } from '../../../config/shared-paths.ts'
import { isWithin } from '../../../model/volumes/volume-settings.ts'
import { phpEtcNames } from '../languages/php.ts'

export const systemDirs = ['/usr', '/bin', '/sbin', '/lib', '/lib32', '/lib64', '/libx32', '/nix']

/**
 * The names below /etc on Debian, Fedora, Alpine and Arch. Where a directory may also hold keys or
 * enrollment tokens, only its settings are listed.
 */
const etcNames = [
  ...['ssl', 'pki', 'ca-certificates', 'ca-certificates.conf', 'crypto-policies', 'gnutls/config'],
  ...['resolv.conf', 'hosts', 'nsswitch.conf', 'services', 'protocols', 'passwd', 'group'],
  ...['localtime', 'timezone', 'alternatives', 'ld.so.cache', 'ld.so.conf', 'ld.so.conf.d'],
  ...['mime.types', 'fonts', 'papersize', 'paperspecs', 'os-release'],
  ...['chromium.d', 'chromium/chromium.conf', 'chromium/policies/managed'],
  ...['chromium/policies/recommended', 'chromium/master_preferences'],
  ...['chromium/initial_preferences', 'firefox', 'firefox-esr'],
  ...['java', 'libreoffice', 'ghostscript', 'texmf', 'texlive', 'groff'],
].map(name => ({ top: name.split('/')[0] ?? '', path: `/etc/${name}` }))
const versionedEtcName = /^(?:java-?\d+-openjdk|ImageMagick(?:-\d+)?|ld-musl-\w+\.path)$/

/** What packages generate when they are installed. */
const varPaths = [
  ...['/var/cache/fontconfig', '/var/lib/ghostscript', '/var/lib/texmf'],
  ...['/var/lib/libreoffice', '/var/spool/libreoffice'],
]

/** The coarsest timestamps of a file system on which /etc may be. */
const timestampStepMs = 2000

export interface SharedPath {
  /** Where instances see it. */
  readonly path: string
  /** Where it is on the host, without links. */
  readonly source: string
  readonly isDirectory: boolean
}

export interface SharedPathsOptions {
  /** The paths of `FND_SHARED_PATHS`. */
  readonly given: readonly string[]
  readonly dataDir: string
  /** Called if one of these is left out. `detail` names the path and the reason. */
  readonly onLeftOut: (detail: string) => void
}

export class SharedPaths {
  readonly #options: SharedPathsOptions
  readonly #reported = new Set<string>()
  #listed: { readonly changedMs: number; readonly etc: EtcListing } | undefined

  /** Throws `StartError` if a given path leads to something that must not be shared. */
  constructor(options: SharedPathsOptions) {
    this.#options = options
    for (const path of options.given) {
      const refusal = this.#refusalOf(path)
      if (refusal !== undefined) throw new StartError(`FND_SHARED_PATHS: ${refusal}`)
    }
  }

  get hasGiven(): boolean {
    return this.#options.given.length > 0
  }

  /** The paths that exist now, without those that another one or a system directory contains. */
  list(which: 'all' | 'built-in' = 'all'): SharedPath[] {
    const given = which === 'all' ? this.#options.given.filter(path => this.#isShared(path)) : []
    const found = [...new Set([...this.#builtInPaths(), ...given])].flatMap(path => {
      const stats = statOf(path)
      return stats ? { path, source: realpathSync(path), isDirectory: stats.isDirectory() } : []
    })
    const covers = [...systemDirs, ...found.map(one => one.path)]
    return found.filter(
      ({ path }) =>
        !systemDirs.includes(path) && !covers.some(dir => dir !== path && isWithin(path, dir)),
    )
  }

  /**
   * Changes when a path appears, disappears or is replaced, which mounts do not follow. Every cold
   * start waits for this.
   */
  stamp(): string {
    let stamp = ''
    for (const path of [...this.#builtInPaths(), ...this.#options.given]) {
      const stats = statOf(path)
      if (stats === undefined) continue
      // A mount shows the changes inside a directory.
      stamp += `${path} ${stats.ino} ${stats.isDirectory() ? stats.birthtimeMs : stats.ctimeMs},`
    }
    return stamp
  }

  /** Lists /etc only after a change. A recent time could also be that of the next change. */
  #builtInPaths(): string[] {
    const changedMs = statOf('/etc')?.ctimeMs ?? 0
    const etc = this.#listed?.changedMs === changedMs ? this.#listed.etc : listEtc()
    if (Date.now() - changedMs > timestampStepMs) this.#listed = { changedMs, etc }
    const php = etc.hasPhp ? phpEtcNames().map(name => `/etc/${name}`) : []
    return [...etc.paths, ...php, ...varPaths]
  }

  /** A path is checked again at each use, because a link may have changed since the start. */
  #isShared(path: string): boolean {
    const detail = statOf(path) ? this.#refusalOf(path) : `${path} does not exist`
    if (detail === undefined) return true
    if (!this.#reported.has(detail)) this.#options.onLeftOut(detail)
    this.#reported.add(detail)
    return false
  }

  #refusalOf(path: string): string | undefined {
    const stats = statOf(path)
    if (stats === undefined) return undefined
    if (!stats.isFile() && !stats.isDirectory())
      return `cannot share ${path}, because it is neither a file nor a directory`
    const source = realpathSync(path)
    const refusal = sharingRefusalOf(source, realpathSync(this.#options.dataDir))
    const subject = source === path ? 'it' : `it leads to ${source}, which`
    return refusal && `cannot share ${path}, because ${subject} ${refusal}`
  }
}

interface EtcListing {
  readonly paths: readonly string[]
  readonly hasPhp: boolean
}

/** The listing rules out most names, which saves a `stat` of each at every start. */
function listEtc(): EtcListing {
  const names = new Set(ignoreCodes(['ENOENT'], () => readdirSync('/etc')))
  return {
    paths: [
      ...etcNames.filter(({ top }) => names.has(top)).map(({ path }) => path),
      ...[...names].filter(name => versionedEtcName.test(name)).map(name => `/etc/${name}`),
    ],
    hasPhp: ['php', 'php.ini', 'php.d'].some(name => names.has(name)),
  }
}

function statOf(path: string): Stats | undefined {
  const codes = ['EACCES', 'ENOTDIR', 'ELOOP', 'ENAMETOOLONG']
  return ignoreCodes(codes, () => statSync(path, { throwIfNoEntry: false }))
}
