import pkg from '../../package.json' with { type: 'json' }

/** Defined by `build.ts`; undefined when running from source. */
declare const FND_VERSION: string | undefined
declare const FND_COMMIT: string | undefined
declare const FND_COMMAND_VERSION: number | undefined
declare const FND_SCALE_SPEED: number | undefined

export const version: string = typeof FND_VERSION === 'string' ? FND_VERSION : pkg.version
export const commit: string = typeof FND_COMMIT === 'string' ? FND_COMMIT : 'dev'
/**
 * Set only by `build.ts --command-version`, whose build simulates the next version of fnd so that
 * upgrades can be tested before that version exists.
 */
export const commandVersionGiven: number | undefined =
  typeof FND_COMMAND_VERSION === 'number' ? FND_COMMAND_VERSION : undefined
/**
 * Set only by `build.ts --scale-speed`. The clock of the scale hint then runs this many times as
 * fast, so that a test need not wait ten minutes for each node that is removed.
 */
export const scaleSpeed: number = typeof FND_SCALE_SPEED === 'number' ? FND_SCALE_SPEED : 1
