/** Finds the git commit that a deploy comes from. */
import { statSync } from 'node:fs'
import { dirname } from 'node:path'
import { commitPattern } from '../../model/access.ts'
import type { Host } from '../session.ts'

/** GitHub, GitLab, Bitbucket, CircleCI, Buildkite and Jenkins. */
const ciVariables = [
  'GITHUB_SHA',
  'CI_COMMIT_SHA',
  'BITBUCKET_COMMIT',
  'CIRCLE_SHA1',
  'BUILDKITE_COMMIT',
  'GIT_COMMIT',
]
const gitMsMax = 5000

/** `path` is undefined for an image, which has no directory. */
export async function gitCommitOf(path: string | undefined, env: Host['env']) {
  const candidates = [path && (await askGit(path, env)), ...ciVariables.map(name => env[name])]
  return candidates.find(one => one !== undefined && commitPattern.test(one))
}

/** Undefined without git, outside a repository, and before its first commit. */
async function askGit(path: string, env: Host['env']): Promise<string | undefined> {
  const git = Bun.which('git', { PATH: env.PATH ?? '' })
  const stats = statSync(path, { throwIfNoEntry: false })
  if (git === null || stats === undefined) return undefined
  const flags = ['--no-optional-locks', '-c', 'core.fsmonitor=false']
  const child = Bun.spawn([git, ...flags, 'status', '--porcelain=v2', '--branch', '--', '.'], {
    cwd: stats.isDirectory() ? path : dirname(path),
    env,
    stdin: 'ignore',
    stderr: 'ignore',
    timeout: gitMsMax,
  })
  const [text, exitCode] = await Promise.all([child.stdout.text(), child.exited])
  const commit = /^# branch\.oid ([\da-f]+)$/m.exec(text)?.[1]
  if (exitCode !== 0 || commit === undefined) return undefined
  return /^[^#\n]/m.test(text) ? `${commit}-dirty` : commit
}
