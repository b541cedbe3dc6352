/** Chooses the slow tests that concern a change. Pure. */
import type { Job } from './job.ts'
import { testsOfFolder } from './plan.ts'
import { costOf } from './schedule.ts'

export interface Change {
  readonly commit: string
  /** The changed files, relative to the top of the repository. */
  readonly paths: readonly string[]
}

/** The tests of each folder above a changed file, and the changed tests themselves. */
export function jobsConcerning({ paths }: Change, jobs: readonly Job[]): Job[] {
  const words = Object.entries(testsOfFolder)
    .filter(([folder]) => paths.some(path => path.startsWith(`src/${folder}/`)))
    .flatMap(([, ofFolder]) => ofFolder)
  return jobs.filter(({ name }) => paths.includes(name) || words.some(word => name.includes(word)))
}

/** If the jobs cost more than `costMax`, the commit chooses among them. */
export function jobsWithin(costMax: number, { commit }: Change, jobs: readonly Job[]): Job[] {
  const rankOf = ({ name }: Job): number => Bun.hash.crc32(Bun.SHA1.hash(`${commit} ${name}`))
  const chosen: Job[] = []
  let costLeft = costMax
  for (const job of jobs.toSorted((a, b) => rankOf(a) - rankOf(b))) {
    if (costOf(job) > costLeft) continue
    chosen.push(job)
    costLeft -= costOf(job)
  }
  return chosen
}
