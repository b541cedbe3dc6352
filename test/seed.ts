/** Makes random tests repeatable: each commit has a seed, and only the soak draws new ones. */
import { spawnSync } from 'node:child_process'

function seedOfCommit(): number {
  const git = spawnSync('git', ['rev-parse', 'HEAD'], { cwd: import.meta.dir, encoding: 'utf8' })
  // A source archive has no commit.
  return git.status === 0 ? Number.parseInt(git.stdout.slice(0, 8), 16) % 2 ** 31 : 1
}

export const seed = Number(process.env.FND_SEED ?? seedOfCommit())
console.log(`random tests: seed ${seed} (replay with FND_SEED=${seed})`)

/** `npm run soak` multiplies the number of cases by this. */
export const rounds = Number(process.env.FND_ROUNDS ?? 1)

/** Parameters for `fc.assert`. */
export function seeded(numRuns = 300): { seed: number; numRuns: number } {
  return { seed, numRuns: numRuns * rounds }
}
