/**
 * Helpers that run fnd commands against a node or its data directory, call its functions and wipe
 * it. Shared by recover.test.ts and restore-faults.test.ts.
 */
import { expect } from 'bun:test'
import { rmSync } from 'node:fs'
import { binary, type Fnd } from '../../e2e/fnd.ts'

export const mib = 1024 * 1024

interface CommandResult {
  readonly code: number
  readonly text: string
}

/** Spawns an fnd command with this node's environment and working directory. */
export function spawnFnd(node: Fnd, args: readonly string[]) {
  return Bun.spawn([binary, ...args], {
    env: node.environment,
    cwd: node.dir,
    stdin: 'ignore',
    stdout: 'pipe',
    stderr: 'pipe',
  })
}

export async function fnd(node: Fnd, ...args: string[]): Promise<CommandResult> {
  const { code, stdout, stderr } = await node.runBeside([binary, ...args])
  return { code, text: stdout + stderr }
}

export const runAgainst = (node: Fnd, ...args: string[]) =>
  fnd(node, ...args, '--url', node.url, '--token', node.token)

export async function expectSuccess(pending: Promise<CommandResult>): Promise<string> {
  const { code, text } = await pending
  expect({ code, text }).toMatchObject({ code: 0 })
  return text
}

export const source = (text: string) => ({ source: `export default () => ${JSON.stringify(text)}` })

export async function callOf(node: Fnd, fnId: string): Promise<string> {
  const response = await fetch(`${node.url}/invoke/${fnId}`, { method: 'POST' })
  return `${response.status} ${await response.text()}`
}

export const status = (node: Fnd) => node.api('GET', '/fnd/v1/status')

export function wipe(node: Fnd): void {
  rmSync(node.dataDir, { recursive: true, force: true })
}
