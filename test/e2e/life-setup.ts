/**
 * Starts nodes that are disposed of after each test, and provides a sleeping function and a check
 * for leftovers. Shared by life.test.ts and kill.test.ts.
 */
import { afterEach, expect } from 'bun:test'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { cgroupsOf, Fnd } from './fnd.ts'

const open: Fnd[] = []
afterEach(async () => {
  for (const fnd of open.splice(0)) await fnd[Symbol.asyncDispose]()
})

export async function startFnd(env: Readonly<Record<string, string>> = {}): Promise<Fnd> {
  const fnd = new Fnd(env)
  open.push(fnd)
  await fnd.start()
  return fnd
}

export const sleeper = {
  source: `export default { async fetch(request) {
    if (request.headers.has('x-until')) await fetch(request.headers.get('x-until'))
    await Bun.sleep(Number(request.headers.get('x-ms') ?? 0))
    return new Response('slept')
  } }`,
}

export const sleepFor = (ms: number) => ({ headers: { 'x-ms': String(ms) } })

/** Asserts that a graceful shutdown left no mount, cgroup or instance file. */
export function expectNothingLeft(fnd: Fnd): void {
  expect(readFileSync('/proc/self/mountinfo', 'utf8')).not.toContain(fnd.dataDir)
  expect(existsSync(join(fnd.dataDir, 'run'))).toBe(false)
  expect(cgroupsOf(fnd.dataDir)).toEqual([])
}
