import { type SimResult, simulate } from './sim.ts'

/** Simulates one seed. A failure throws, and says how to replay it. */
export function runSeed(seed: number): SimResult {
  const result = simulate({ seed })
  if (result.failure !== undefined) {
    const commit = Bun.spawnSync(['git', 'rev-parse', '--short', 'HEAD']).stdout.toString().trim()
    throw new Error(
      `seed ${seed} at ${commit}: ${result.failure}\n` +
        `replay: node scripts/bun.mjs scripts/simulate.ts --seed ${seed} --verbose`,
    )
  }
  return result
}
