/** Reads process information from /proc. A process may exit between two reads; that is no error. */

import { readdirSync, readFileSync, readlinkSync, statSync, writeFileSync } from 'node:fs'
import { constants } from 'node:os'
import { ignoreCodes } from '../../base/errors.ts'
import type { ThreadReading } from '../pool/blocking.ts'

/** `AT_PAGESZ` of getauxval(3): pairs of words, type and value. */
const pageSizeType = 6n
let pageBytes = 0

/** The page size of the running kernel: 4, 16 or 64 KiB. */
export function pageSize(): number {
  if (pageBytes > 0) return pageBytes
  const words = new BigUint64Array(new Uint8Array(auxiliaryVector()).buffer)
  const at = words.findIndex((word, index) => index % 2 === 0 && word === pageSizeType)
  pageBytes = at === -1 ? 4096 : Number(words[at + 1])
  return pageBytes
}

/** Empty if unreadable, as it is for an executable with file capabilities. */
function auxiliaryVector(): Uint8Array {
  return ignoreCodes(['EACCES'], () => readFileSync('/proc/self/auxv')) ?? new Uint8Array(0)
}

/** Contents of a file below /proc; undefined if its process is gone or access is denied. */
function readProc(path: string): string | undefined {
  return ignoreCodes(['ENOENT', 'ESRCH', 'EACCES', 'EPERM'], () => readFileSync(path, 'utf8'))
}

function numbersIn(dir: string): number[] {
  const names = ignoreCodes(['ENOENT', 'ESRCH', 'EACCES'], () => readdirSync(dir)) ?? []
  return names.map(Number).filter(Number.isInteger)
}

/** `private` leaves out mapped files, such as the runtime, which all its processes share. */
export type Pages = 'all' | 'private'

function residentBytes(proc: string, pid: number, pages: Pages): number {
  const [, resident = '0', shared = '0'] = (readProc(`${proc}/${pid}/statm`) ?? '').split(' ')
  return (Number(resident) - (pages === 'private' ? Number(shared) : 0)) * pageSize()
}

/** What all processes of the machine have mapped, in memory or in swap. 0 if unknown. */
export function machineBytes(): number {
  const text = readProc('/proc/meminfo') ?? ''
  const kbOf = (name: string): number => {
    const at = text.indexOf(`\n${name}:`)
    return at === -1 ? 0 : Number.parseInt(text.slice(at + name.length + 2), 10)
  }
  return 1024 * (kbOf('AnonPages') + kbOf('Mapped') + kbOf('SwapTotal') - kbOf('SwapFree'))
}

/** Makes the kernel's OOM killer prefer a process, and those that it has forked or will fork. */
export function raiseOomScore(pid: number, adjustment: number): void {
  ignoreCodes(['ENOENT', 'ESRCH', 'EACCES', 'EPERM', 'EROFS', 'EMFILE', 'ENFILE'], () => {
    writeFileSync(`/proc/${pid}/oom_score_adj`, String(adjustment))
    for (const child of childrenOf(pid)) raiseOomScore(child, adjustment)
  })
}

function childrenOf(pid: number): number[] {
  return readProc(`/proc/${pid}/task/${pid}/children`)?.match(/\d+/g)?.map(Number) ?? []
}

/** USER_HZ: /proc reports CPU time in hundredths of a second, whatever the kernel's tick rate. */
const tickMs = 10

/** The fields of a `stat` file from the third on; the second, the name, may hold anything. */
function statFields(path: string): string[] {
  const stat = readProc(path) ?? ''
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')
}

function msOf(ticks: readonly string[]): number {
  return ticks.reduce((sum, each) => sum + Number(each), 0) * tickMs
}

/** CPU time of a process and of the children that it has waited for: fields 14 to 17 of proc(5). */
function usedCpuMs(proc: string, pid: number): number {
  return msOf(statFields(`${proc}/${pid}/stat`).slice(11, 15))
}

export function mainThread(pid: number): ThreadReading {
  const fields = statFields(`/proc/${pid}/task/${pid}/stat`)
  return { isRunnable: fields[0] === 'R', cpuMs: msOf(fields.slice(11, 13)) }
}

/** CPU time of all processes in the pid namespace of `pid`. */
export function namespaceCpuMs(pid: number): number {
  const proc = `/proc/${pid}/root/proc`
  return numbersIn(proc).reduce((sum, each) => sum + usedCpuMs(proc, each), 0)
}

/** Excludes children that still run: finding them would mean scanning every process. */
export function processCpuMs(pid: number): number {
  return usedCpuMs('/proc', pid)
}

/** Resident bytes of all processes in the pid namespace of `pid`. */
export function namespaceBytes(pid: number, pages: Pages = 'all'): number {
  const proc = `/proc/${pid}/root/proc`
  return numbersIn(proc).reduce((sum, each) => sum + residentBytes(proc, each, pages), 0)
}

export interface ProcessEntry {
  readonly pid: number
  readonly parent: number
  readonly session: number
}

/** The parent of the kernel's threads. In a pid namespace, an ordinary process has this pid. */
const kthreadd = 2
/** `PF_KTHREAD` in field 9 of proc(5). */
const kernelThreadFlag = 0x200000

/** Leaves out the kernel's threads, which are most of the processes of a small server. */
export function allPids(): number[] {
  const flags = Number(statFields(`/proc/${kthreadd}/stat`)[6])
  const ofKernel = new Set((flags & kernelThreadFlag) === 0 ? [] : childrenOf(kthreadd))
  return numbersIn('/proc').filter(pid => !ofKernel.has(pid))
}

export function scanProcesses(pids = allPids()): ProcessEntry[] {
  return pids.flatMap(pid => {
    const [state, parent, , session] = statFields(`/proc/${pid}/stat`)
    const isRunning = session !== undefined && state !== 'Z'
    return isRunning ? { pid, parent: Number(parent), session: Number(session) } : []
  })
}

/** `leader`, the processes of its session, and the descendants of all of these. */
export function sessionPids(leader: number, processes = scanProcesses()): number[] {
  const found = new Set<number>()
  for (let size = -1; size < found.size;) {
    size = found.size
    for (const { pid, parent, session } of processes) {
      if (pid === leader || session === leader || found.has(parent)) found.add(pid)
    }
  }
  return [...found]
}

const scanTtlMs = 1000
let lastScan: { readonly processes: ProcessEntry[]; readonly atMs: number } | undefined

/**
 * Resident bytes of a session. A scan reads a file for every process of the machine, so all
 * instances share one for a second, and a new child may go uncounted for that long.
 */
export function sessionBytes(leader: number, pages: Pages = 'all'): number {
  if (lastScan === undefined || performance.now() - lastScan.atMs > scanTtlMs) {
    lastScan = { processes: scanProcesses(), atMs: performance.now() }
  }
  const pids = new Set([leader, ...sessionPids(leader, lastScan.processes)])
  return [...pids].reduce((sum, pid) => sum + residentBytes('/proc', pid, pages), 0)
}

/** Processes that were started with this text in their environment. */
export function pidsWithEnv(text: string, pids = allPids()): number[] {
  return pids.filter(pid => {
    if (pid === process.pid) return false
    return readProc(`/proc/${pid}/environ`)?.includes(text) ?? false
  })
}

/** Processes of a range of uids. */
export function pidsWithUid(first: number, count: number): number[] {
  return numbersIn('/proc').filter(pid => {
    const uid = uidOf(pid)
    return uid !== undefined && uid >= first && uid < first + count
  })
}

function uidOf(pid: number): number | undefined {
  return statSync(`/proc/${pid}`, { throwIfNoEntry: false })?.uid
}

/** Whether the process's root has this file. A bind mount of a deleted file does not count. */
export function seesLinkedFile(pid: number, path: string): boolean {
  const stat = () => statSync(`/proc/${pid}/root${path}`)
  return (ignoreCodes(['ENOENT', 'ESRCH', 'EACCES', 'EPERM'], stat)?.nlink ?? 0) > 0
}

/** Whether a handler for SIGTERM is installed. Without one, a grace period has no use. */
export function catchesTermination(pid: number): boolean {
  const caught = /^SigCgt:\s*([0-9a-f]+)/m.exec(readProc(`/proc/${pid}/status`) ?? '')?.[1]
  const termination = BigInt(constants.signals.SIGTERM)
  return caught !== undefined && (BigInt(`0x${caught}`) & (1n << (termination - 1n))) !== 0n
}

/** The limit of open files, if the process or one of its descendants has reached it. */
export function reachedFileLimit(pid: number): number | undefined {
  const limit = Number(/^Max open files +(\d+)/m.exec(readProc(`/proc/${pid}/limits`) ?? '')?.[1])
  if (numbersIn(`/proc/${pid}/fd`).length >= limit) return limit
  return childrenOf(pid)
    .map(reachedFileLimit)
    .find(one => one !== undefined)
}

/** Empty once the process has exited. */
export function processName(pid: number): string {
  return readProc(`/proc/${pid}/comm`)?.trim() ?? ''
}

/** Whether all threads of the process are stopped or have exited. */
export function isStopped(pid: number): boolean {
  const stateOf = (thread: number) => statFields(`/proc/${pid}/task/${thread}/stat`)[0] ?? ''
  return numbersIn(`/proc/${pid}/task`).every(thread => /^[TtZX]?$/.test(stateOf(thread)))
}

/** What a descriptor refers to, such as `pipe:[123]`. */
export function descriptorTarget(pid: number, fd: number): string | undefined {
  return ignoreCodes(['ENOENT', 'ESRCH', 'EACCES'], () => readlinkSync(`/proc/${pid}/fd/${fd}`))
}

/** Signals each process, ignoring those that have already exited. */
export function killAll(pids: readonly number[], signal: NodeJS.Signals = 'SIGKILL'): void {
  for (const pid of pids) {
    ignoreCodes(['ESRCH'], () => process.kill(pid, signal))
  }
}
