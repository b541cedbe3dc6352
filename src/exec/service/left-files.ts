/** What a process or container of a service has written outside its volumes. */

import type { WritableDir } from './written.ts'

export interface LeftFiles {
  readonly fnId: string
  readonly appName: string
  readonly fnName: string
  readonly dirs: readonly WritableDir[]
  readonly cwd?: string | undefined
}

/**
 * Saves the files of an exited process if there is a database among them. Returns a line for the
 * service's log in that case. Never rejects.
 */
export type SaveLeftFiles = (files: LeftFiles) => Promise<string | undefined>
