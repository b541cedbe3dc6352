/** Runs a program in place of this process, as far as the system and Node allow. */
import { spawn } from 'node:child_process'
import { constants } from 'node:os'
import { isatty } from 'node:tty'
import { signalsToForward } from './host.mjs'

export function handOver(file, args) {
  const isWindows = process.platform === 'win32'
  // Node has this from 22.15 on. Before that, this process stays as the program's parent.
  if (!isWindows) process.execve?.(file, [file, ...args], process.env)
  const forwarded = signalsToForward(process.platform, [0, 1, 2].some(isatty))
  const caught = new Set(['SIGINT', ...forwarded])
  // The listeners come first, because a signal would otherwise end only this process.
  for (const signal of caught) {
    process.on(signal, () => forwarded.includes(signal) && child.kill(signal))
  }
  const child = spawn(file, args, { stdio: 'inherit' })
  child.on('exit', (code, signal) => {
    process.exitCode = code ?? 128 + constants.signals[signal]
    if (!caught.has(signal) || isWindows) return
    // A shell stops its script only if the signal itself ends the process.
    process.removeAllListeners(signal)
    process.kill(process.pid, signal)
  })
}
