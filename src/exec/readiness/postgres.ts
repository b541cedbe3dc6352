/** PostgreSQL accepts connections before it is ready, and on SIGTERM waits for every query. */
import { connect } from 'node:net'
import { systemClock } from '../../base/time/clock.ts'
import { pollUntil } from '../../base/time/wait.ts'
import type { TcpAddress } from '../../http/client/client.ts'
import { killAll, processName, scanProcesses } from '../process/proc.ts'

const protocol3 = 0x3_0000
/** The field of an error with the code `cannot_connect_now`. */
const notYet = '\0C57P03\0'
const responseMsMax = 2000

/** Returns the main processes of PostgreSQL among `pids`. */
export function findPostmasters(pids: readonly number[]): number[] {
  const isPostgres = (one: number) => /^post(?:gres|master)$/.test(processName(one))
  const all = pids.filter(isPostgres)
  return scanProcesses(all).flatMap(one => (all.includes(one.parent) ? [] : one.pid))
}

/** Asks as `pg_isready` does. A refused login also shows that the server is up. */
export function isPostgresReady({ hostname: host, port }: TcpAddress): Promise<boolean> {
  const fields = 'user\0postgres\0application_name\0fnd-check\0\0'
  const startup = Buffer.alloc(8 + fields.length)
  startup.writeUInt32BE(startup.length, 0)
  startup.writeUInt32BE(protocol3, 4)
  startup.write(fields, 8)
  return new Promise(resolve => {
    const socket = connect({ host, port, timeout: responseMsMax }, () => socket.write(startup))
    const finish = (isReady: boolean) => {
      resolve(isReady)
      socket.destroy()
    }
    socket.on('data', response => finish(!response.includes(notYet)))
    for (const event of ['timeout', 'error', 'close']) socket.on(event, () => finish(false))
  })
}

/**
 * Gives PostgreSQL among a service's `pids` a fast shutdown, which rolls back open transactions and
 * writes a checkpoint. Patroni does that itself, after it has handed its member's role over.
 */
export async function shutDownPostgres(pids: readonly number[], timeoutMs: number): Promise<void> {
  if (pids.some(one => processName(one) === 'patroni')) return
  const postmasters = findPostmasters(pids)
  killAll(postmasters, 'SIGINT')
  await pollUntil(systemClock, () => scanProcesses(postmasters).length === 0, {
    pollMs: 20,
    timeoutMs,
  })
}
