/** How the ports of a service are found, which differs between a process and a container. */
import type { StartFailure } from '../../base/errors.ts'
import type { TcpAddress } from '../../http/client/client.ts'
import type { PortChoice } from '../driver.ts'

/** How earlier instances of a service started, which shortens the next start. Each updates it. */
export interface StartHistory {
  /** The port on which earlier instances listened; `'PORT'` for `$PORT`. */
  port?: number | 'PORT'
  /** False for a program that listens briefly to test its port, before it serves on it. */
  bindsOnce?: boolean
  /** The `key` with which an instance last responded. */
  checkedKey?: string
  /** The status with which the last checked start ended. */
  status?: number
}

export interface Endpoint {
  /** The address at which the service may serve HTTP; undefined while it does not listen. */
  find(): Promise<TcpAddress | undefined> | TcpAddress | undefined
  /** Where fnd reaches a port that the service has asked for. The port need not be open yet. */
  addressOf(port: number): TcpAddress | undefined
  /** Resolves when `find` is worth calling again. */
  waitForChange(): Promise<void>
  /** Undefined unless fnd has picked this port from several. */
  choiceOf?(port: number): PortChoice | undefined
  isBoundOnce(port: number): boolean
  /** Reports the new port of a server that listens on `$PORT` again. */
  onMove?(listener: (port: number) => void): void
  /** Explains why nothing was found. `within` is a text such as "within 60 s". */
  whyAbsent(within: string): Pick<StartFailure, 'cause' | 'reason'>
}

/** How long to wait for `$PORT` once another port is open: a metrics server often starts first. */
export const otherPortAfterMs = 1000
