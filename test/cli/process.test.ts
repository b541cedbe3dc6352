/** What needs the command line's own process: its exit code, standard input and pipes. */
import { afterAll, describe, expect, test } from 'bun:test'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startFixtureServer, startUnreachableServer } from './fixture-server.ts'
import { runCli, spawnCli } from './run-cli.ts'

const unreachable = startUnreachableServer()
const server = startFixtureServer()
server.rows.apps.push({ id: 'app1', name: 'shop' })
server.rows.fns.push({ id: 'fn-pay', name: 'pay', app_id: 'app1', image: 'x/y:1' })
const dir = mkdtempSync(join(tmpdir(), 'fnd-cli-'))
const run = (args: string[], stdin?: string) =>
  runCli(args, { server, cwd: dir, ...(stdin === undefined ? {} : { stdin }) })

afterAll(() => {
  server[Symbol.dispose]()
  unreachable[Symbol.dispose]()
  rmSync(dir, { recursive: true })
})

test.each([
  [1, 'call shop/pay -d fail', '502 function failed'],
  [2, 'serve --listen nonsense:x', 'is not host:port'],
  [3, `apps list --url ${unreachable.url}`, 'start one with: fnd'],
  [4, 'apps list --token wrong', 'admin.token'],
  [5, 'apps show shpo', 'did you mean shop?'],
])('the process prints its error and exits with %d', async (exitCode, line, text) => {
  const stderr = expect.stringContaining(text)
  expect(await run(line.split(' '))).toEqual({ exitCode, stdout: '', stderr })
})

test('--help prints to standard output and exits with 0', async () => {
  const result = await runCli(['deploy', '--help'])
  expect(result).toMatchObject({ exitCode: 0, stderr: '' })
  expect(result.stdout).toContain('Usage: fnd deploy [options] [file-or-dir]')
})

test('--version prints version and commit', async () => {
  const result = await runCli(['--version'])
  expect(result).toMatchObject({ exitCode: 0, stderr: '' })
  expect(result.stdout).toMatch(/^fnd \d+\.\d+\.\d+ \(\S+\)\n$/)
})

describe('call', () => {
  test('sends text, a file or standard input, and prints the response', async () => {
    writeFileSync(join(dir, 'in.txt'), 'from a file')
    expect((await run(['call', 'shop/pay', '-d', 'hi'])).stdout).toBe('hi')
    expect((await run(['call', 'shop/pay', '-d', '@in.txt'])).stdout).toBe('from a file')
    expect((await run(['call', 'shop/pay', '-d', '-'], 'piped')).stdout).toBe('piped')
  })

  test('detects the content type of a file or a pipe', async () => {
    writeFileSync(join(dir, 'order.json'), '{"id":7}')
    const typeOf = async (data: string, input?: string) => {
      const { stdout } = await run(['call', 'shop/pay', '-d', data, '--json'], input)
      return (JSON.parse(stdout) as { headers: Record<string, string> }).headers['content-type']
    }
    expect(await typeOf('@order.json')).toBe('application/json')
    expect(await typeOf('-', ' {"id":7}')).toBe('application/json')
    expect(await typeOf('-', 'text')).toBe('text/plain')
    expect(await typeOf('@-', '[7]')).toBe('application/json')
    expect(await typeOf('@/dev/null')).toBe('text/plain')
    writeFileSync(join(dir, 'unnamed'), '{"name":"Jörg"}', 'latin1')
    expect(await typeOf('@unnamed')).toBe('application/json; charset=windows-1252')
    writeFileSync(join(dir, 'unnamed'), '{"\0\xff', 'latin1')
    expect(await typeOf('@unnamed')).toBe('application/octet-stream')
  })
})

test('logs -f streams lines, and --json prints one document per line', async () => {
  const child = spawnCli(['logs', '-f', 'shop/pay', '--json'], { server })
  const reader = child.stdout.getReader()
  let text = ''
  while (!text.includes('second')) text += new TextDecoder().decode((await reader.read()).value)
  server.endLogs()
  expect(await child.exited).toBe(0)
  const lines = text.trim().split('\n')
  expect(lines.map(line => JSON.parse(line).text)).toEqual(['first', 'second \u001b[31mred'])
})

test('a closed pipe stops the command without an error', async () => {
  const child = spawnCli(['logs', '-f', 'shop/pay'], { server })
  await child.stdout.cancel()
  expect(await child.exited).toBe(0)
  server.endLogs()
})

test('without a server, doctor checks this machine', async () => {
  const { stdout } = await runCli(['doctor', '--json', '--url', unreachable.url])
  const report = JSON.parse(stdout)
  expect(report.server).toBeNull()
  expect(report.checks[0]).toMatchObject({ name: 'server', status: 'warn' })
})
