/** The binaries of earlier releases, built from the git history with their own lock files. */
import { mkdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { inRunnerNetwork } from '../runner-network.ts'

export interface Release {
  readonly commit: string
  readonly commandVersion: number
}

/** The last release is the floor: the only one that runs beside this build. */
export const lastRelease: Release = { commit: 'e28ea66', commandVersion: 12 }

/** From the oldest to the latest. */
export const allReleases: readonly Release[] = [
  { commit: 'ae7da61', commandVersion: 3 },
  { commit: 'f532011', commandVersion: 5 },
  { commit: '8d0b644', commandVersion: 6 },
  { commit: 'd462eb3', commandVersion: 7 },
  { commit: '2d20a8e', commandVersion: 8 },
  { commit: 'b939a12', commandVersion: 9 },
  { commit: 'a25ffae', commandVersion: 10 },
  { commit: 'd661c39', commandVersion: 11 },
  lastRelease,
]

const root = join(import.meta.dir, '../../..')
const cache = join(tmpdir(), `fnd-releases-${process.getuid?.()}`)

/** Arguments: the commit, and the path of the binary. */
const buildScript = `
  [ -e "$2" ] && exit
  dir=$(mktemp -d "$2.XXXXXX")
  trap 'rm -rf "$dir"' EXIT
  git archive --output "$dir/source.tar" "$1"
  cd "$dir"
  tar -xf source.tar
  npm ci --prefer-offline --ignore-scripts --no-audit --no-fund
  FND_COMMIT=$1 node scripts/bun.mjs build.ts
  mv dist/fnd "$2"`

/** The path of the binary. The first call for a release takes about a minute. */
export async function binaryOf(release: Release): Promise<string> {
  const { commit } = release
  const binary = pathOf(release)
  mkdirSync(cache, { recursive: true })
  // Test files run at the same time, and the first one builds for all.
  const locked = ['flock', '-o', `${binary}.lock`]
  const build = $`${[...inRunnerNetwork, ...locked]} sh -ec ${buildScript} sh ${commit} ${binary}`
  const { exitCode, stderr } = await build.cwd(root).quiet().nothrow()
  if (exitCode !== 0) throw new Error(`building ${commit} failed:\n${stderr}`)
  return binary
}

export function isBelowFloor(program: string): boolean {
  return allReleases.some(one => one !== lastRelease && program === pathOf(one))
}

function pathOf({ commit }: Release): string {
  return join(cache, `fnd-${commit}`)
}

export function releaseOf(commit: string): Release {
  const release = allReleases.find(one => one.commit === commit)
  if (release !== undefined) return release
  throw new Error(`${commit} is none of the releases ${allReleases.map(one => one.commit)}`)
}
