/** Runs commands against a node or its data directory, calls its functions, and wipes it. */
import { expect } from 'bun:test'
import { rmSync } from 'node:fs'
import { binary, type Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

export const mib = 1024 * 1024

interface CommandResult {
  readonly code: number
  readonly text: string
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

export const untilLeads = (node: Fnd) =>
  until(async () => (await status(node)).role === 'leader', 'the node leads')

export function wipe(node: Fnd): void {
  rmSync(node.dataDir, { recursive: true, force: true })
}
