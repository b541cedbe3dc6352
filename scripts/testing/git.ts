/** Asks git which change a run of CI is for. */
import { execFileSync, spawnSync } from 'node:child_process'
import type { Change } from './changes.ts'

/** A guess at the length of a push. */
const recentCommits = 20

/**
 * Without `since`, the change is what has not been pushed. A fresh clone does not show where the
 * last push began, so the recent commits stand in for it.
 */
export function readChange(cwd: string, since?: string): Change {
  const git = (...args: string[]): string[] =>
    execFileSync('git', args, { cwd, encoding: 'utf8' }).split('\n').filter(Boolean)
  const isCommit = (name: string): boolean =>
    spawnSync('git', ['cat-file', '-e', `${name}^{commit}`], { cwd }).status === 0
  if (since !== undefined && !isCommit(since))
    throw new Error(`--since ${since} is not a commit of this clone.`)
  // With the detection of renames, git would leave out the folder that a file has left.
  const onlyNames = ['--name-only', '--no-renames']
  const changedSince = (base: string): string[] => [
    ...git('diff', ...onlyNames, '--merge-base', base),
    ...git('ls-files', '--others', '--exclude-standard'),
  ]
  const commit = git('rev-parse', 'HEAD').join('').slice(0, 8)
  const base = since ?? '@{upstream}'
  const paths = isCommit(base) ? changedSince(base) : []
  if (since !== undefined || paths.length > 0) return { commit, paths, isComplete: true }
  const recent = git('log', `-${recentCommits}`, '--format=', ...onlyNames)
  return { commit, paths: [...new Set([...changedSince('HEAD'), ...recent])], isComplete: false }
}
