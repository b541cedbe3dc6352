/** Programs that Debian lacks, or has in too old a version. */
import { existsSync, mkdirSync } from 'node:fs'
import { $ } from 'bun'

const cache = '/var/cache/fnd-tests'

/** Arguments: the directory and the package. */
const installScript = `
  [ -e "$1/installed" ] && exit
  rm -rf "$1"
  micromamba create -y -q -p "$1" -c conda-forge "$2"
  touch "$1/installed"`

/** Returns the path of the program. Its first use installs it from conda-forge. */
export async function condaProgram(
  name: 'actionlint' | 'rclone' | 'redis-server' | 'restic',
): Promise<string> {
  return `${await condaBinDir(name)}/${name}`
}

/** `spec` is the name of a package, with or without a version as in `nodejs=20`. */
export async function condaBinDir(spec: string): Promise<string> {
  const dir = `${cache}/conda-${spec.replace('=', '-')}`
  if (!existsSync(`${dir}/installed`)) {
    if (Bun.which('micromamba') === null) throw new Error(`install micromamba, to get ${spec}`)
    mkdirSync(cache, { recursive: true })
    await $`flock -o ${dir}.lock sh -ec ${installScript} sh ${dir} ${spec}`
  }
  return `${dir}/bin`
}
