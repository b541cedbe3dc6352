/**
 * A process that changes the files of its working directory in all the ways that an app can. It
 * reads one step from each line of its input, and prints a line when that is done.
 */
import { dlopen, type Pointer, ptr, toArrayBuffer } from 'bun:ffi'
import { randomBytes } from 'node:crypto'
import * as fs from 'node:fs'
import { libcName } from '../../src/linux/libc.ts'
import { randomFrom } from '../random.ts'

const libc = dlopen(libcName(), {
  mmap: { args: ['ptr', 'u64', 'int', 'int', 'int', 'i64'], returns: 'ptr' },
  munmap: { args: ['ptr', 'u64'], returns: 'int' },
  linkat: { args: ['int', 'ptr', 'int', 'ptr', 'int'], returns: 'int' },
  fallocate: { args: ['int', 'int', 'i64', 'i64'], returns: 'int' },
  syscall: { args: ['i64', 'i64', 'i64', 'i64', 'i64', 'i64', 'i64'], returns: 'i64' },
}).symbols
const isArm = process.arch === 'arm64'
const [ioSetup, ioSubmit, ioGetEvents, renameat2] = isArm ? [0, 2, 4, 276] : [206, 209, 208, 316]
const [cwd, followLinks, exchange, punchHole, readWrite, shared] = [-100, 0x400, 2, 3, 3, 1]
const tmpFile = 0o20000000 | fs.constants.O_DIRECTORY | fs.constants.O_RDWR
const mappedBytes = 16

const descriptors = new Map<string, number>()
const mappings = new Map<string, Pointer>()
const cString = (text: string) => Buffer.from(`${text}\0`)

function must(result: number | bigint): void {
  if (result < 0) throw new Error('a system call failed')
}

function fdOf(slot: string): number {
  return descriptors.get(slot) ?? -1
}

function keep(slot: string, fd: number): void {
  steps.close(slot)
  descriptors.set(slot, fd)
}

let aioContext: BigUint64Array | undefined

const steps = {
  put: (path: string) => fs.writeFileSync(path, randomBytes(100)),
  patch: (path: string) => fs.writeFileSync(path, randomBytes(10), { flag: 'r+' }),
  read: (path: string) => void fs.readFileSync(path),
  // Unlike `fs.truncate`, this opens no file.
  truncate(path: string): void {
    const name = cString(path)
    must(libc.syscall(isArm ? 45 : 76, ptr(name), 50, 0, 0, 0, 0))
  },
  chmod: (path: string) => fs.chmodSync(path, fs.statSync(path).mode ^ 0o010),
  touch: (path: string) => fs.lutimesSync(path, 1000, 1000 + Math.floor(Math.random() * 1e6)),
  mkdir: (path: string) => fs.mkdirSync(path),
  remove: (path: string) => fs.rmSync(path, { recursive: true }),
  symlink: (path: string) => fs.symlinkSync('nowhere', path),
  link: fs.linkSync,
  rename: fs.renameSync,
  exchange(one: string, other: string): void {
    const [a, b] = [cString(one), cString(other)]
    must(libc.syscall(renameat2, cwd, ptr(a), cwd, ptr(b), exchange, 0))
  },
  open: (slot: string, path: string) => keep(slot, fs.openSync(path, 'r+')),
  openUnnamed(slot: string): void {
    keep(slot, fs.openSync('.', tmpFile, 0o644))
    fs.writeSync(fdOf(slot), randomBytes(100))
  },
  name: (slot: string, path: string) =>
    must(libc.linkat(cwd, cString(`/proc/self/fd/${fdOf(slot)}`), cwd, cString(path), followLinks)),
  write: (slot: string) => void fs.writeSync(fdOf(slot), randomBytes(10), 0, 10, 20),
  punch: (slot: string) => must(libc.fallocate(fdOf(slot), punchHole, 30, 10)),
  allocate: (slot: string) => must(libc.fallocate(fdOf(slot), 0, 0, 20_000)),
  /** Writes with io_submit(2). */
  submit(slot: string): void {
    if (aioContext === undefined) {
      aioContext = new BigUint64Array(new ArrayBuffer(8))
      must(libc.syscall(ioSetup, 1, ptr(aioContext), 0, 0, 0, 0))
    }
    const data = Buffer.from(new ArrayBuffer(10)).fill(randomBytes(10))
    const request = Buffer.from(new ArrayBuffer(128))
    request.writeUInt16LE(1, 16)
    request.writeInt32LE(fdOf(slot), 20)
    request.writeBigUInt64LE(BigInt(ptr(data)), 24)
    request.writeBigUInt64LE(BigInt(data.length), 32)
    request.writeBigUInt64LE(BigInt(ptr(request)), 64)
    must(libc.syscall(ioSubmit, aioContext[0] ?? 0, 1, ptr(request, 64), 0, 0, 0))
    must(libc.syscall(ioGetEvents, aioContext[0] ?? 0, 1, 1, ptr(request, 96), 0, 0))
  },
  close(slot: string): void {
    if (descriptors.has(slot)) fs.closeSync(fdOf(slot))
    descriptors.delete(slot)
  },
  /** Maps the file of a slot, and closes its descriptor. */
  map(slot: string): void {
    const fd = fdOf(slot)
    // A store beyond the end of a file would kill this process. No step makes a file that short.
    if (fs.fstatSync(fd).size < mappedBytes) throw new Error('the file is too short')
    steps.unmap(slot)
    mappings.set(slot, libc.mmap(null, mappedBytes, readWrite, shared, fd, 0) as Pointer)
    steps.close(slot)
  },
  store(slot: string): void {
    const at = mappings.get(slot)
    if (at === undefined) throw new Error('nothing is mapped')
    new Uint8Array(toArrayBuffer(at, 0, mappedBytes)).set(randomBytes(mappedBytes))
  },
  unmap(slot: string): void {
    if (mappings.has(slot)) libc.munmap(mappings.get(slot) ?? null, mappedBytes)
    mappings.delete(slot)
  },
  /** Causes more events than the kernel queues. */
  flood(dir: string): void {
    const eventsMax = Number(fs.readFileSync('/proc/sys/fs/fanotify/max_queued_events', 'utf8'))
    fs.symlinkSync('nowhere', `${dir}/0`)
    for (let at = 0; at < eventsMax; at++) fs.renameSync(`${dir}/${at}`, `${dir}/${at + 1}`)
  },
  /** Closes and removes all files. */
  reset(): void {
    for (const slot of descriptors.keys()) steps.close(slot)
    for (const slot of mappings.keys()) steps.unmap(slot)
    for (const name of fs.readdirSync('.')) steps.remove(name)
  },
  seed(seed: string): void {
    random = randomFrom(Number(seed))
  },
  random(count: string): void {
    for (let done = 0; done < Number(count); done++) takeRandomStep()
  },
  /** Takes random steps in the background, until `rest`. */
  churn(): void {
    churning = setInterval(() => steps.random('10'))
  },
  rest: () => clearInterval(churning),
}

let random = Math.random
let churning: Timer | undefined

function takeRandomStep(): void {
  const pick = <T>(list: readonly T[]) => list[Math.floor(random() * list.length)] as T
  const path = () => Array.from({ length: pick([1, 2, 2, 3]) }, () => pick([...'abc'])).join('/')
  const slot = () => pick([...'123'])
  const ofPath = ['put', 'put', 'patch', 'read', 'truncate', 'chmod', 'touch', 'mkdir', 'mkdir']
  const ofSlot = ['openUnnamed', 'write', 'punch', 'allocate', 'submit', 'close', 'map', 'unmap']
  const choices = [
    ...ofPath.map(name => [name, path()]),
    ...['link', 'link', 'rename', 'exchange'].map(name => [name, path(), path()]),
    [pick(['remove', 'symlink']), path()],
    ...['open', 'open', 'open', 'name'].map(name => [name, slot(), path()]),
    ...[...ofSlot, 'store', 'store'].map(name => [name, slot()]),
  ]
  try {
    take(pick(choices))
  } catch {
    // Many steps do not fit what is at their path.
  }
}

function take([name, ...args]: readonly string[]): void {
  Reflect.apply(steps[name as keyof typeof steps], undefined, args)
}

for await (const line of console) {
  if (line === '') break
  take(line.split(' '))
  console.log('done')
}
