/** The flags that say what is deployed and how it starts, shared by several commands. */

import { type Command, Option } from 'commander'
import { CliError } from '../../../base/cli-error.ts'
import { collectValues, keyJson } from '../../flags/options.ts'

export function addCodeOptions<C extends Command>(command: C): C {
  const mode = new Option('--mode <mode>', 'how a directory or an image runs (default: detected)')
  return command
    .option(
      '--start <command>',
      "run the code as a web service with this shell command; later deploys keep it until --start ''",
    )
    .addOption(mode.choices(['function', 'service', 'static']))
    .option('--build', "install the project's packages and run its build script first")
    .option('--exec', 'the code is an executable instead of TypeScript or JavaScript')
    .option('--entry <name>', "the function's file in the directory")
    .option('--include <path>', 'add a file or directory to the bundle; repeatable', collectValues)
    .option('--exclude <path>', "remove one from a function's bundle; repeatable", collectValues)
    .option('--override <FIELD=JSON>', "set a field of a function's fnd.json; repeatable", keyJson)
    .option('--no-patch', "do not adapt a function's packages to the runtime")
}

/** The build flags as typed. They are parsed later, since commander's errors repeat the value. */
export interface BuildFlags {
  readonly buildArg?: readonly string[]
  readonly target?: string
  readonly buildSecret?: readonly string[]
  readonly cache?: boolean
}

export function addBuildOptions<C extends Command>(command: C): C {
  const secret = 'a secret for the build: id=NAME,src=FILE or id=NAME,env=VARIABLE; repeatable'
  return command
    .option('--build-arg <NAME=VALUE>', 'set an ARG of the Dockerfile; repeatable', collectValues)
    .option('--target <stage>', 'build this stage of the Dockerfile (default: the last)')
    .option('--build-secret <source>', secret, collectValues)
    .option('--no-cache', 'build every step of the Dockerfile again')
}

/** Returns the first build flag that was given. */
export function buildFlagIn({
  buildArg,
  target,
  buildSecret,
  cache,
}: BuildFlags): string | undefined {
  if (cache === false) return '--no-cache'
  if (buildArg !== undefined) return '--build-arg'
  return target === undefined ? buildSecret && '--build-secret' : '--target'
}

/** Throws `CliError` if a build flag was given. Call it for a deploy that builds no image. */
export function refuseBuildFlags(flags: BuildFlags): void {
  const flag = buildFlagIn(flags)
  if (flag === undefined) return
  throw new CliError('usage', `${flag} only applies to the build of a Dockerfile`, {
    hint: 'pass --dockerfile to build the one in the directory',
  })
}

export function percentOf({ traffic }: { readonly traffic?: number | false }): number | undefined {
  return traffic === false ? 0 : traffic
}
