import pkg from '../../package.json' with { type: 'json' }

/** Defined by `build.ts`; undefined when running from source. */
declare const FND_VERSION: string | undefined
declare const FND_COMMIT: string | undefined
declare const FND_COMMAND_VERSION: number | undefined

export const version: string = typeof FND_VERSION === 'string' ? FND_VERSION : pkg.version
export const commit: string = typeof FND_COMMIT === 'string' ? FND_COMMIT : 'dev'
/**
 * Set only by `build.ts --command-version`, whose build simulates the next version of fnd so that
 * upgrades can be tested before that version exists.
 */
export const commandVersionGiven: number | undefined =
  typeof FND_COMMAND_VERSION === 'number' ? FND_COMMAND_VERSION : undefined
