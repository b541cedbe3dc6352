/**
 * Sizes the heaps of Node, Bun and Java for an instance's memory limit. The runtimes would
 * otherwise size them for the host's memory, and be killed before they collect garbage. Pure.
 */
import type { Env } from '../specs/environment.ts'

/** Functions of similar memory can use the same spare runtime. */
export function spareSizeMb(memoryMb = 0): number {
  return Math.max(128, 2 ** Math.floor(Math.log2(memoryMb)))
}

/** Bun has no limit, and its process grows to about twice the size that it aims for. */
export function bunHeapEnv(memoryMb: number): Env {
  return {
    BUN_JSC_forceRAMSize: String((memoryMb / 2) * 2 ** 20),
    BUN_JSC_concurrentGCMaxHeadroom: '1.1',
  }
}

/** Leaves room for the young generation, which takes three semi-spaces, and for Node itself. */
export function nodeHeapFlags(memoryMb: number): string {
  const oldMb = Math.ceil(Math.max(memoryMb / 2, memoryMb * 0.75 - 32))
  const semiMb = Math.min(64, Math.ceil(memoryMb / 32))
  return `--max-old-space-size=${oldMb} --max-semi-space-size=${semiMb}`
}

/** What `env` says takes precedence, and so do the flags of a command. */
export function withHeapSizes(env: Env, memoryMb: number): Env {
  const before = (name: string, flags: string) => ({ [name]: `${flags} ${env[name] ?? ''}`.trim() })
  // Unlike -Xmx, these options give way to every flag with which a program sizes its heap.
  const java = `-XX:MaxRAM=${memoryMb}m -XX:MaxRAMPercentage=${memoryMb > 1024 ? 75 : 60}.0`
  return {
    ...bunHeapEnv(memoryMb),
    ...env,
    ...before('NODE_OPTIONS', nodeHeapFlags(memoryMb)),
    ...before('JAVA_TOOL_OPTIONS', java),
  }
}

const javaNotice = Buffer.from('Picked up JAVA_TOOL_OPTIONS: -XX:MaxRAM=')

/** Java repeats these options on stderr at every start, and has no flag against that. */
export function withoutJavaNotice(chunk: Uint8Array): Uint8Array {
  const isNotice = javaNotice.every((byte, at) => chunk[at] === byte)
  return isNotice ? chunk.subarray(chunk.indexOf(0x0a) + 1) : chunk
}

/** Node prints this and aborts at the limit of its heap, before the kernel would kill it. */
export function reportsFullHeap(chunk: Uint8Array): boolean {
  return Buffer.prototype.includes.call(chunk, 'JavaScript heap out of memory')
}
