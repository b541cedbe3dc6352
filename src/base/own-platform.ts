/** The platform of this process, in the words of npm's `--os`, `--cpu` and `--libc`. */

export interface OwnPlatform {
  readonly os: string
  readonly cpu: string
  /** Meaningful only on Linux. */
  readonly libc: string
}

let own: OwnPlatform | undefined

export function ownPlatform(): OwnPlatform {
  if (own === undefined) {
    const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } }
    const libc = header.glibcVersionRuntime === undefined ? 'musl' : 'glibc'
    own = { os: process.platform, cpu: process.arch, libc }
  }
  return own
}
