/** What the preparation of a mount needs of its node. */

import type { Config } from '../../config/config.ts'
import type { Directories } from '../directories.ts'
import type { UsersDeps } from '../users.ts'

export interface MountDeps extends Pick<UsersDeps, 'cluster' | 'exec'> {
  readonly dirs: Directories
  readonly config: Config
}
