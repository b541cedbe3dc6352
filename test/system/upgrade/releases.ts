/** The binaries of earlier releases, built from the git history with their own lock files. */
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export interface Release {
  readonly commit: string
  readonly commandVersion: number
}

export const releases: readonly Release[] = [
  { commit: 'ae7da61', commandVersion: 3 },
  { commit: 'f532011', commandVersion: 5 },
]

const root = join(import.meta.dir, '../../..')
const cache = join(tmpdir(), `fnd-releases-${process.getuid?.()}`)

/** The path of the binary. The first call for a release takes about a minute. */
export async function binaryOf({ commit }: Release): Promise<string> {
  const binary = join(cache, `fnd-${commit}`)
  if (existsSync(binary)) return binary
  mkdirSync(cache, { recursive: true })
  const dir = mkdtempSync(join(cache, 'build-'))
  try {
    await run(root, ['git', 'archive', '--output', join(dir, 'source.tar'), commit])
    await run(dir, ['tar', '-xf', 'source.tar'])
    await run(dir, ['npm', 'ci', '--ignore-scripts', '--no-audit', '--no-fund'])
    await run(dir, ['node', 'scripts/bun.mjs', 'build.ts'], { FND_COMMIT: commit })
    renameSync(join(dir, 'dist/fnd'), binary)
    return binary
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
}

async function run(cwd: string, command: string[], env: Record<string, string> = {}) {
  const child = Bun.spawn(command, {
    cwd,
    env: { ...process.env, ...env },
    stdout: 'ignore',
    stderr: 'pipe',
  })
  const stderr = await new Response(child.stderr).text()
  if ((await child.exited) !== 0) throw new Error(`${command.join(' ')} failed:\n${stderr}`)
}
