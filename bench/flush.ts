/**
 * Measures a bare durable append of 512 bytes, from one process and from three on the same disk, as
 * in cluster.ts. It compares a sector of a preallocated file written with O_DSYNC and O_DIRECT
 * (fnd's journal), a page that is written and flushed (etcd's log), and an LMDB transaction with
 * one put into a tree of a few hundred entries, which flushes twice. Ratios are to LMDB, and show
 * what the journal saves.
 *
 * npm run bench -- flush [--seconds S] [--dir PATH]
 */
import { ptr } from 'bun:ffi'
import {
  closeSync,
  constants,
  fdatasyncSync,
  mkdtempSync,
  openSync,
  rmSync,
  writeSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { open } from 'lmdb'
import { quantile } from './figures.ts'
import { median, table } from './fnd.ts'

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '3' },
    dir: { type: 'string', default: tmpdir() },
    /** Internal: the job of a child process, and its directory. */
    one: { type: 'string', default: '' },
  },
})
const durationMs = Number(values.seconds) * 1000
const valueBytes = 512
const sectorBytes = 512
const pageBytes = 4096
const filePages = 4096
const kept = 400

/** Appends for the configured duration, and returns each append's time in ms. */
function timeAppends(append: (count: number) => void): number[] {
  const taken: number[] = []
  const endMs = performance.now() + durationMs
  for (let count = 0; performance.now() < endMs; count += 1) {
    const fromMs = performance.now()
    append(count)
    taken.push(performance.now() - fromMs)
  }
  return taken
}

function preallocateFile(dir: string): string {
  const path = join(dir, 'file')
  const file = openSync(path, 'w')
  writeSync(file, Buffer.alloc(pageBytes * filePages, 1))
  fdatasyncSync(file)
  closeSync(file)
  return path
}

function journalAppends(dir: string): number[] {
  const { O_WRONLY, O_DSYNC, O_DIRECT } = constants
  const file = openSync(preallocateFile(dir), O_WRONLY | O_DSYNC | O_DIRECT)
  const memory = new Uint8Array(2 * pageBytes).fill(7)
  const from = pageBytes - (ptr(memory) % pageBytes)
  const sector = memory.subarray(from, from + sectorBytes)
  const sectors = (filePages * pageBytes) / sectorBytes
  return timeAppends(count => {
    writeSync(file, sector, 0, sectorBytes, (count % sectors) * sectorBytes)
  })
}

function fileAppends(dir: string): number[] {
  const file = openSync(preallocateFile(dir), 'r+')
  const page = Buffer.alloc(pageBytes, 7)
  return timeAppends(count => {
    writeSync(file, page, 0, pageBytes, (count % filePages) * pageBytes)
    fdatasyncSync(file)
  })
}

function lmdbAppends(dir: string): number[] {
  const root = open<Uint8Array, number>({
    path: join(dir, 'lmdb'),
    encoding: 'binary',
    noSubdir: true,
    overlappingSync: false,
  })
  const value = new Uint8Array(valueBytes).fill(7)
  root.transactionSync(() => {
    for (let key = 0; key < kept; key += 1) root.putSync(key, value)
  })
  return timeAppends(count => {
    root.transactionSync(() => {
      root.putSync(kept + count, value)
      root.removeSync(count)
    })
  })
}

const kinds = {
  'sector, written through': journalAppends,
  'page of a file, flushed': fileAppends,
  'transaction of LMDB': lmdbAppends,
}
type Kind = keyof typeof kinds

async function inProcess(kind: Kind): Promise<number[]> {
  const dir = mkdtempSync(join(values.dir, 'fnd-flush-'))
  const args = [process.execPath, import.meta.path, '--one', kind, '--dir', dir]
  const child = Bun.spawn([...args, '--seconds', values.seconds], {
    stdin: 'ignore',
    stdout: 'pipe',
    stderr: 'inherit',
  })
  const text = await new Response(child.stdout).text()
  rmSync(dir, { recursive: true, force: true })
  return JSON.parse(text) as number[]
}

async function measure(): Promise<void> {
  const rows: (string | number)[][] = [['', 'p50 ms', 'p99 ms', 'ratio']]
  for (const processes of [1, 3]) {
    const taken: [string, number[]][] = []
    for (const kind of Object.keys(kinds) as Kind[]) {
      const each = await Promise.all(Array.from({ length: processes }, () => inProcess(kind)))
      taken.push([
        `${kind}, ${processes === 1 ? 'one process' : `${processes} processes`}`,
        each.flat(),
      ])
    }
    const base = median(taken.at(-1)?.[1] ?? [])
    for (const [name, all] of taken) {
      rows.push([name, median(all), quantile(all, 0.99), median(all) / base])
    }
  }
  table(rows)
}

if (values.one === '') await measure()
else console.log(JSON.stringify(kinds[values.one as Kind](values.dir)))
