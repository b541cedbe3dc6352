/** Asks git which change a run of CI is for. */
import { execFileSync, spawnSync } from 'node:child_process'
import type { Change } from './changes.ts'

/** Without `since`, the change is what has not been pushed, or else the last commit. */
export function readChange(cwd: string, since?: string): Change {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd, encoding: 'utf8' }).trim()
  const isCommit = (name: string): boolean =>
    spawnSync('git', ['cat-file', '-e', `${name}^{commit}`], { cwd }).status === 0
  if (since !== undefined && !isCommit(since))
    throw new Error(`--since ${since} is not a commit of this clone.`)
  const bases = since === undefined ? ['@{upstream}', 'HEAD~'] : [since]
  // With the detection of renames, git would leave out the folder that a file has left.
  const changes = bases
    .filter(isCommit)
    .map(base => git('diff', '--name-only', '--no-renames', '--merge-base', base))
  return {
    commit: git('rev-parse', 'HEAD').slice(0, 8),
    paths: changes.find(text => text !== '')?.split('\n') ?? [],
  }
}
