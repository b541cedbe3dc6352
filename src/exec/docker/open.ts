/** Builds the Docker driver with its engine and image manager. */

import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/time/clock.ts'
import type { ContainerLimits } from './container/container-spec.ts'
import { Engine } from './daemon/engine.ts'
import { DockerDriver, type DockerDriverOptions } from './driver.ts'
import type { AppCredentials } from './images/credentials.ts'
import { Images } from './images/images.ts'
import type { ImageFiles } from './images/stored.ts'

export interface DockerOptions
  extends Omit<DockerDriverOptions, 'startTimeoutMs' | 'engine' | 'images' | 'onNotice'> {
  readonly limits: ContainerLimits & { readonly startTimeoutMs: number }
  readonly clock: Clock
  /** An app's registry credentials. Throws `FndError` if they cannot be read. */
  readonly credentials: (appId: string) => AppCredentials
  readonly files: ImageFiles
  readonly log: Logger
  /** A node that stops does not wait for a daemon that is down. If absent, fnd never waits. */
  readonly isNodeRunning?: () => boolean
}

export interface DockerRuntime extends AsyncDisposable {
  readonly driver: DockerDriver
  readonly engine: Engine
  readonly images: Images
}

/** Does not wait for the daemon, so a node without one starts just as fast. */
export function openDocker(options: DockerOptions): DockerRuntime {
  const { dataDir, config, limits, log, clock, credentials, files } = options
  const engine = new Engine({
    config,
    isAwaited: options.isNodeRunning,
    onState: state => {
      if (state.kind === 'down') log.warn({ reason: state.reason }, 'the Docker daemon is down')
      else log.info(`the Docker daemon is ${state.kind}`)
      driver.engineChanged(state)
    },
  })
  const images = new Images({ engine, config, dataDir, log, clock, credentials, files })
  const driver: DockerDriver = new DockerDriver({
    ...options,
    startTimeoutMs: limits.startTimeoutMs,
    engine,
    images,
    onNotice: detail => log.warn(detail),
  })
  images.inUse = () => driver.imagesInUse()
  return {
    driver,
    engine,
    images,
    [Symbol.asyncDispose]: async () => {
      // Images close first, so that a start that waits for a pull gets `shutting-down`.
      await images.close()
      await driver[Symbol.asyncDispose]()
    },
  }
}
