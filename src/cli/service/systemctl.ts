/** Talks to systemd through `systemctl` and `journalctl`. */
import { existsSync } from 'node:fs'
import { CliError } from '../../base/cli-error.ts'
import {
  parseReadyStatus,
  parseSettings,
  type ReadyStatus,
  type Settings,
} from '../../config/service.ts'

const pollMs = 250
const warnLevel = 40

export function requireRootAndSystemd(command: string): void {
  if (process.geteuid?.() !== 0) {
    throw new CliError('failed', `fnd service ${command} needs root`, { hint: 'run it with sudo' })
  }
  // The same check as sd_booted(3).
  if (!existsSync('/run/systemd/system') || Bun.which('systemctl') === null) {
    throw new CliError('failed', 'this machine does not run systemd', {
      hint: 'start `fnd serve` from your own supervisor, or in a container',
    })
  }
}

async function run(...command: string[]): Promise<{ isOk: boolean; out: string; err: string }> {
  const child = Bun.spawn(command, { stdio: ['ignore', 'pipe', 'pipe'] })
  const [code, out, err] = await Promise.all([
    child.exited,
    child.stdout.text(),
    child.stderr.text(),
  ])
  return { isOk: code === 0, out: out.trim(), err: err.trim() }
}

export async function systemctl(...args: string[]): Promise<string> {
  const { isOk, out, err } = await run('systemctl', ...args)
  if (!isOk) throw new CliError('failed', `systemctl ${args.join(' ')} failed: ${err}`)
  return out
}

export async function serviceState(): Promise<Settings> {
  const properties = 'LoadState,ActiveState,UnitFileState,StatusText,MainPID'
  return parseSettings(await systemctl('show', 'fnd.service', `--property=${properties}`))
}

/** Clears the failed state and the count of starts. It fails, harmlessly, if there are none. */
export async function resetFailed(): Promise<void> {
  await run('systemctl', 'reset-failed', 'fnd.service')
}

export type StartResult =
  | ({ readonly kind: 'ready' } & ReadyStatus)
  | { readonly kind: 'not-ready' | 'failed'; readonly reason: string }

/** Restarts the service and waits for it. `note` gets the server's warnings meanwhile. */
export async function restartService(
  readyTimeoutMs: number,
  note: (line: string) => void,
): Promise<StartResult> {
  const since = `--since=@${(Date.now() / 1000).toFixed(3)}`
  const noted = new Set<string>()
  const noteOnce = (line: string): void => {
    if (!noted.has(line)) note(line)
    noted.add(line)
  }
  await resetFailed()
  const restart = run('systemctl', 'restart', 'fnd.service')
  while ((await Promise.race([restart, Bun.sleep(4 * pollMs)])) === undefined) {
    for (const line of await journal(since, '--identifier=fnd')) noteOnce(`fnd: ${line}`)
  }
  const { isOk, err } = await restart
  for (const deadlineMs = performance.now() + readyTimeoutMs; isOk; await Bun.sleep(pollMs)) {
    const { ActiveState: state, StatusText: status = '' } = await serviceState()
    if (state !== 'active') break
    const ready = parseReadyStatus(status)
    if (ready !== undefined) return { kind: 'ready', ...ready }
    if (performance.now() > deadlineMs) return { kind: 'not-ready', reason: status }
    noteOnce(`fnd: ${status}`)
  }
  await run('journalctl', '--sync')
  const own = await journal(since, '--identifier=fnd')
  // If the server could not even be executed, only systemd says why.
  const lines = own.length > 0 ? own : await journal(since)
  return { kind: 'failed', reason: [...new Set(lines)].slice(-20).join('\n') || err }
}

/** Returns the journal's plain lines, and its log records of level `warn` and above. */
async function journal(...filters: string[]): Promise<string[]> {
  const { out } = await run(
    'journalctl',
    '--quiet',
    '--all',
    '--output=cat',
    '--unit=fnd',
    ...filters,
  )
  return out
    .split('\n')
    .map(readable)
    .filter(line => line !== '')
}

function readable(line: string): string {
  try {
    const record = JSON.parse(line) as {
      level: number
      msg?: string
      reason?: string
      err?: { message?: string }
    }
    if (record.level < warnLevel) return ''
    return [record.msg, record.reason, record.err?.message].filter(Boolean).join(': ')
  } catch {
    return line
  }
}
