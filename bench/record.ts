/**
 * `npm run bench -- record [NAME...]` runs the benchmarks of docs/internals/benchmarks.md, or those
 * named, and writes their tables into that page.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { commandOf, type Part, partsOf, type Table, withResults } from './page.ts'

const root = join(import.meta.dir, '..')
const pagePath = join(root, 'docs/internals/benchmarks.md')

async function runBenchmark(part: Part): Promise<Table[]> {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-record-'))
  try {
    const path = join(dir, 'tables.jsonl')
    await $`${commandOf(part)}`.cwd(root).env({ ...process.env, FND_BENCH_TABLES: path })
    return readFileSync(path, 'utf8')
      .trim()
      .split('\n')
      .map(line => JSON.parse(line))
  } finally {
    rmSync(dir, { recursive: true })
  }
}

const parts = partsOf(readFileSync(pagePath, 'utf8'))
const known = parts.map(({ name }) => name)
const names = process.argv.length > 2 ? process.argv.slice(2) : known
const unknown = names.find(name => !known.includes(name))
if (unknown !== undefined) {
  console.error(`The page has no table of ${unknown}. It has: ${[...new Set(known)].join(', ')}`)
  process.exit(2)
}

await $`${process.execPath} build.ts`.cwd(root)
const commit = (await $`git rev-parse --short HEAD`.cwd(root).text()).trim()
for (const part of parts.filter(({ name }) => names.includes(name))) {
  const tables = await runBenchmark(part)
  writeFileSync(pagePath, withResults(readFileSync(pagePath, 'utf8'), part, tables, commit))
}
// The README summarises these tables.
await $`${process.execPath} scripts/docs/write.ts`.cwd(root)
