/** Chooses the binary and slow tests of a run of CI by what has changed. Pure. */
import { basename } from 'node:path'
import type { Job } from './job.ts'
import { testsOfFolder, testsOfPath } from './plan.ts'
import { secondsOf } from './schedule.ts'

export interface Change {
  readonly commit: string
  /** The changed files, relative to the top of the repository. */
  readonly paths: readonly string[]
  /** False if there was nothing to compare with, so that other files may have changed too. */
  readonly isComplete: boolean
}

/** What the text of a test says that it depends on. */
export interface Inputs {
  /** The test file, and the helpers that it imports, also indirectly. */
  readonly modules: readonly string[]
  /** The ends of the paths of the pages that these name. */
  readonly pages: readonly string[]
}

/** The pages, their images and the recorded results of checks. The executable has none of them. */
const documents = /^docs\/|^(?!src\/|test\/).*\.md$|^scripts\/release\/[\w-]*results\.json$/

export function changesOnlyDocuments({ paths, isComplete }: Change): boolean {
  return isComplete && paths.length > 0 && paths.every(path => documents.test(path))
}

/** A job concerns the file if its name contains one of these words. */
function wordsOf(path: string): string[] {
  const rows = [
    ...Object.entries(testsOfFolder).filter(([folder]) => path.startsWith(`src/${folder}/`)),
    ...Object.entries(testsOfPath).filter(([start]) => path.startsWith(start)),
  ]
  const folder = /^src\/([^/]+)\//.exec(path)?.[1]
  return [
    ...rows.flatMap(([, words]) => words),
    ...(folder === undefined ? [] : [`test/${folder}/`]),
    ...(path.startsWith('docs/recipes/') ? [`recipes/${basename(path, '.md')}`] : []),
  ]
}

/**
 * Returns the jobs that concern a change, the most relevant first: changed tests, those of changed
 * folders and pages, and those with a changed helper. The commit orders those of the same rank.
 */
export function jobsConcerning(
  { commit, paths }: Change,
  jobs: readonly Job[],
  inputsOf: (job: Job) => Inputs,
): Job[] {
  const words = [...new Set(paths.flatMap(wordsOf))]
  const hasChanged = (page: string): boolean => paths.some(path => `/${path}`.endsWith(`/${page}`))
  const orderOf = ({ name }: Job): number => Bun.hash.crc32(Bun.SHA1.hash(`${commit} ${name}`))
  const shuffled = jobs.toSorted((a, b) => orderOf(a) - orderOf(b))
  const ranks: ((job: Job) => boolean)[] = [
    job => paths.includes(job.name),
    job => words.some(word => job.name.includes(word)) || inputsOf(job).pages.some(hasChanged),
    job => inputsOf(job).modules.some(module => paths.includes(module)),
  ]
  return [...new Set(ranks.flatMap(hasRank => shuffled.filter(hasRank)))]
}

/** Takes in turn each of `wanted` with which a run of the `fixed` jobs still ends in time. */
export function jobsWithin(seconds: number, fixed: readonly Job[], wanted: readonly Job[]): Job[] {
  const chosen: Job[] = []
  for (const job of wanted) {
    if (secondsOf([...fixed, ...chosen, job]) <= seconds) chosen.push(job)
  }
  return chosen
}
