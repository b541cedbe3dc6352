/** A command whose processes are hard to find, and which a test can count from the host. */
import { randomBytes } from 'node:crypto'
import { commandOf, isAlive, processIds } from '../../processes.ts'

export function uniqueSeconds(): string {
  return `600.${randomBytes(4).readUInt32BE()}`
}

/** Runs three: a daemon, an orphan without variables, and an ordinary child. */
export function sleepersLine(seconds: string): string {
  return `(setsid sleep ${seconds} &); (env -i sleep ${seconds} &); sleep ${seconds}; true`
}

export function countSleepers(seconds: string): number {
  return processIds().filter(pid => commandOf(pid)[1] === seconds && isAlive(pid)).length
}
