/** The resource limits of setrlimit(2) that a service can ask for, as Docker names them. Pure. */
import { listOf } from '../settings/container-setting-types.ts'

/** The label of each limit in /proc/self/limits. */
export const ulimitLabels = {
  core: 'Max core file size',
  cpu: 'Max cpu time',
  data: 'Max data size',
  fsize: 'Max file size',
  locks: 'Max file locks',
  memlock: 'Max locked memory',
  msgqueue: 'Max msgqueue size',
  nofile: 'Max open files',
  nproc: 'Max processes',
  rss: 'Max resident set',
  rttime: 'Max realtime timeout',
  sigpending: 'Max pending signals',
  stack: 'Max stack size',
} as const

export type UlimitName = keyof typeof ulimitLabels

/** `Infinity` stands for no limit. */
export interface Ulimit {
  readonly name: UlimitName
  readonly soft: number
  readonly hard: number
}

/** `nice` and `rtprio` are left out, because they would let one app starve the others. */
export function isUlimitName(name: string): name is UlimitName {
  return Object.hasOwn(ulimitLabels, name)
}

function readUlimit(text: string): Ulimit | undefined {
  const [, name = '', first, second = first] = /^(\w+)=(-1|\d+)(?::(-1|\d+))?$/.exec(text) ?? []
  const [soft, hard] = [limitOf(Number(first)), limitOf(Number(second))]
  return isUlimitName(name) && soft <= hard ? { name, soft, hard } : undefined
}

function limitOf(value: number): number {
  return value === -1 || value > Number.MAX_SAFE_INTEGER ? Infinity : value
}

export const ulimitList = listOf(
  'name=limit',
  'limits such as nofile=1024:4096 (soft and hard) or memlock=-1',
  readUlimit,
)
