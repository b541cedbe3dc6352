/** Moves the virtual IP by running the operator's command, which usually calls a cloud's API. */

import { type ChildProcess, spawn } from 'node:child_process'
import { ignoreCodes } from '../../base/errors.ts'
import type { VirtualIpCommand } from '../../config/virtual-ip.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { AddressDriver } from './driver.ts'

const outputCharsMax = 300
/** Output may arrive after the exit, but a process in the background may keep the pipes open. */
const lastOutputMs = 100

export class CommandDriver implements AddressDriver {
  readonly acquireMsMax: number
  readonly #command: VirtualIpCommand
  #running: ChildProcess | undefined

  constructor(command: VirtualIpCommand) {
    this.#command = command
    this.acquireMsMax = command.timeoutMs
  }

  async acquire(): Promise<Warning | undefined> {
    const reason = await this.#run()
    if (reason === undefined) return undefined
    return {
      code: 'virtual-ip-failed',
      message: `its --virtual-ip-command ${reason}`,
      hint: "run the command on that node as fnd's user, and fix what it reports",
    }
  }

  /** The next holder's command takes the address away, so only a run in progress is stopped. */
  release(): void {
    const pid = this.#running?.pid
    this.#running = undefined
    // The group may just have ended, or its remaining processes may belong to another user.
    if (pid !== undefined) ignoreCodes(['ESRCH', 'EPERM'], () => process.kill(-pid, 'SIGKILL'))
  }

  unavailableReason(): undefined {
    return undefined
  }

  renew(): undefined {
    return undefined
  }

  drain(): Promise<void> {
    return Promise.resolve()
  }

  [Symbol.dispose](): void {
    this.release()
  }

  /** Resolves with the reason of a failure. */
  #run(): Promise<string | undefined> {
    const { text, env, timeoutMs } = this.#command
    const child = spawn('/bin/sh', ['-c', text], {
      env,
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    this.#running = child
    let output = ''
    const keep = (chunk: Buffer) => {
      output = (output + chunk.toString()).slice(-outputCharsMax)
    }
    child.stdout?.on('data', keep)
    child.stderr?.on('data', keep)
    return new Promise(resolve => {
      const fail = (reason: string) => {
        const summary = output.trim().replace(/\s+/g, ' ')
        resolve(summary === '' ? reason : `${reason}: ${summary}`)
      }
      const timer = setTimeout(fail, timeoutMs, `did not finish within ${timeoutMs / 1000} s`)
      child.once('error', error => fail(`could not be started (${error.message})`))
      child.once('exit', (code, signal) => {
        clearTimeout(timer)
        if (this.#running === child) this.#running = undefined
        if (code === 0) resolve(undefined)
        else setTimeout(fail, lastOutputMs, `failed with ${signal ?? `exit code ${code}`}`)
      })
    })
  }
}
