/** Programs that Debian lacks, or has in too old a version. */
import { existsSync, mkdirSync } from 'node:fs'
import { $ } from 'bun'

const cache = '/var/cache/fnd-tests'

/** Arguments: the directory, the package, and further options. */
const installScript = `
  dir=$1
  shift
  [ -e "$dir/installed" ] && exit
  rm -rf "$dir"
  micromamba create -y -p "$dir" -c conda-forge "$@" >"$dir.log" 2>&1 ||
    { tail "$dir.log" >&2; exit 1; }
  touch "$dir/installed"`

/** Returns the path of the program. Its first use installs it from conda-forge. */
export async function condaProgram(
  name: 'actionlint' | 'rclone' | 'redis-server' | 'restic' | 'sigtool',
): Promise<string> {
  return `${await condaBinDir(name)}/${name}`
}

/** `spec` is the name of a package, with or without a version as in `nodejs=20`. */
export async function condaBinDir(spec: string): Promise<string> {
  return `${await install(`conda-${spec.replace('=', '-')}`, spec)}/bin`
}

/** Returns the directory of a package's build for Windows. `prefix` runs the installation. */
export function condaWindowsDir(spec: string, prefix: readonly string[]): Promise<string> {
  return install(`conda-win-64-${spec.replace('=', '-')}`, spec, ['--platform=win-64'], prefix)
}

async function install(
  name: string,
  spec: string,
  flags: readonly string[] = [],
  prefix: readonly string[] = [],
): Promise<string> {
  const dir = `${cache}/${name}`
  if (!existsSync(`${dir}/installed`)) {
    if (Bun.which('micromamba') === null) throw new Error(`install micromamba, to get ${spec}`)
    mkdirSync(cache, { recursive: true })
    await $`${prefix} flock -o ${dir}.lock sh -ec ${installScript} sh ${dir} ${spec} ${flags}`
  }
  return dir
}
