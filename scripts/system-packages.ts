/** Installs the Debian packages that the system tests need, or names those that are missing. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

function missingPackages(lists: readonly string[]): string[] {
  const list = lists.map(path => readFileSync(join(import.meta.dir, '..', path), 'utf8')).join('')
  const isPresent = (file: string) =>
    file.startsWith('/')
      ? existsSync(file)
      : Bun.which(file, { PATH: process.env.PATH ?? '' }) !== null
  return [...list.matchAll(/^([^#\s]\S*) +(\S+)$/gm)].flatMap(([, name = '', file = '']) =>
    isPresent(file) ? [] : name,
  )
}

function aptGet(prefix: readonly string[], ...args: string[]): Promise<number> {
  return Bun.spawn([...prefix, 'apt-get', '-q', ...args], {
    env: { ...process.env, DEBIAN_FRONTEND: 'noninteractive' },
    stdio: ['ignore', 2, 2],
  }).exited
}

/** Resolves with the reason why the tests cannot run, if any. `prefix` runs `apt-get`. */
export async function prepareSystem(
  lists = ['test/system/packages.txt'],
  prefix: readonly string[] = [],
): Promise<string | undefined> {
  // `su` and cron leave out the folders of dockerd, nginx and debootstrap.
  process.env.PATH = `${process.env.PATH}:/usr/sbin:/sbin`
  const isRoot = process.getuid?.() === 0
  const wanted = missingPackages(lists)
  if (isRoot && wanted.length > 0 && Bun.which('apt-get') !== null) {
    console.log(`Installing with apt-get: ${wanted.join(' ')}`)
    await aptGet(prefix, 'update')
    await aptGet(prefix, 'install', '-y', '--no-install-recommends', ...wanted)
  }
  const missing = missingPackages(lists)
  const problems = [
    ...(isRoot ? [] : ['The system tests need root. Run the same command with sudo.']),
    ...(missing.length === 0 ? [] : [`These Debian packages are missing: ${missing.join(' ')}`]),
  ]
  return problems.length === 0 ? undefined : problems.join('\n')
}
