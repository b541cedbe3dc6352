/** What the build of a Dockerfile gets besides its directory: arguments, a target and secrets. */

import { existsSync, readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { lenientTextOf } from '../../../base/text.ts'
import {
  backupsInContext,
  ignoredInContext,
  ignoreRulesOfBuild,
} from '../../../bundler/build-context.ts'
import { isBelow, relativePath } from '../../../bundler/platform.ts'
import type { Variables } from '../../project/variables.ts'
import type { BuildFlags } from '../flags/code-options.ts'
import { recipeInputsOf } from './recipe-inputs.ts'

/** Names the variable or file that has a secret. The build tool reads the value from there. */
export type BuildSecret =
  { readonly id: string; readonly env: string } | { readonly id: string; readonly src: string }

export interface BuildInputs {
  readonly args: Readonly<Record<string, string>>
  readonly target: string | undefined
  readonly secrets: readonly BuildSecret[]
  readonly usesCache: boolean
}

export interface ImageBuild extends BuildInputs {
  readonly image: string
  /** The only app that may use the image from a node's daemon; `''` for all apps. */
  readonly owner: string
  readonly dir: string
  /** The Dockerfile, relative to `dir` or absolute. */
  readonly file: string
  /** The directory of the project file, if the deploy has one. */
  readonly projectDir?: string | undefined
}

export interface LastBuild {
  readonly file: string
  readonly target?: string | undefined
}

/** What is known of the function that a build is for. */
export interface StoredBuild {
  /** Undefined unless the function runs an image that a deploy has built. */
  readonly last: LastBuild | undefined
  /** The config of the app and the function. */
  readonly config: Readonly<Record<string, string>>
}

const secretSyntax = 'id=NAME,src=FILE, or id=NAME,env=VARIABLE, or only the name of a variable'

/** As with Docker, an argument without `=` takes its value from the environment, if it has one. */
export function buildInputsOf(flags: BuildFlags, env: Variables): BuildInputs {
  const args = (flags.buildArg ?? []).flatMap(text => {
    const [, name = '', value = env[name]] = /^([^=]*)(?:=(.*))?$/s.exec(text) ?? []
    if (name === '') throw new CliError('usage', '--build-arg needs NAME=VALUE, or a NAME')
    return value === undefined ? [] : [[name, value] as const]
  })
  const secrets = (flags.buildSecret ?? []).map(text => parseBuildSecret(text, '.'))
  return {
    args: Object.fromEntries(args),
    target: flags.target,
    secrets,
    usesCache: flags.cache !== false,
  }
}

/** A file is relative to `dir`. The error does not repeat the text, which may be the secret. */
export function parseBuildSecret(text: string, dir: string): BuildSecret {
  const pairs = (text.includes('=') ? text : `id=${text}`)
    .split(',')
    .map(one => one.split(/=(.*)/s))
  const { id = '', type, source, src = source, env, ...others } = Object.fromEntries(pairs)
  if (!/^[\w.-]+$/.test(id) || Object.keys(others).length > 0 || (src && env)) {
    throw new CliError('usage', 'a build secret must say where its value is, and not contain it', {
      hint: `write ${secretSyntax}`,
    })
  }
  return src && type !== 'env' ? { id, src: resolve(dir, src) } : { id, env: env || src || id }
}

/** Docker would build with an empty secret if its variable is not set. */
export function checkBuildSecrets({ secrets }: BuildInputs, env: Variables): void {
  for (const [at, secret] of secrets.entries()) {
    if ('env' in secret ? env[secret.env] !== undefined : existsSync(secret.src)) continue
    // A shell may have put the value where a name belongs, so only the position is safe to print.
    const missing = 'env' in secret ? 'a variable that is not set' : 'a file that does not exist'
    throw new CliError('usage', `build secret number ${at + 1} names ${missing}`, {
      hint: `write ${secretSyntax}`,
    })
  }
}

/** Docker reads the directory itself, so fnd cannot leave a file out of a build. */
export function refuseIgnoredFiles({ dir, file, args, projectDir }: ImageBuild): void {
  const { paths } = recipeInputsOf(lenientTextOf(readFileSync(resolve(dir, file))), args)
  const [first, ...others] = ignoredInContext(dir, file, { sources: paths, projectDir })
  if (first === undefined) return
  const files = others.length === 0 ? first : `${first} and ${others.length} more`
  throw new CliError(
    'usage',
    `the build would copy what .fndignore names into the image: ${files}`,
    {
      hint: `name it in ${resolve(dir, '.dockerignore')} too; if the build needs it, put a line with ! and its name into .fndignore`,
    },
  )
}

export function buildWarnings(build: ImageBuild, { config, last }: StoredBuild): string[] {
  const { dir, file, args, target } = build
  const declared = declaredArgs(lenientTextOf(readFileSync(resolve(dir, file))))
  const unset = declared
    .filter(({ name, value }) => Object.hasOwn(config, name) && config[name] !== value)
    .flatMap(({ name }) => (Object.hasOwn(args, name) ? [] : name))
  const names = [...new Set(unset)].join(', ')
  const advice = 'pass --build-arg, or set build_args in the project file'
  return [
    ...(names === ''
      ? []
      : [`a build does not see config, so ARG ${names} does not get its value; ${advice}`]),
    ...(last?.target === undefined || target !== undefined
      ? []
      : [`the last build had --target ${last.target}, and this one builds the last stage`]),
    ...[...exposedSecrets(build), ...backupsInContext(dir, file)].map(
      path => `the build can copy the secret ${path} into the image; list it in .dockerignore`,
    ),
  ].map(text => `warning: ${text}`)
}

/** `value` is the default. An `ARG` without one, in a stage, inherits that of the file's top. */
function declaredArgs(dockerfile: string): { name: string; value: string }[] {
  const joined = dockerfile.replace(/^[ \t]*#.*\n/gm, '').replace(/\\[ \t]*\n/g, '')
  const words = Array.from(joined.matchAll(/^[ \t]*ARG[ \t]+(.*)/gim)).flatMap(
    ([, list = '']) => list.match(/(?:"[^"]*"|'[^']*'|\S)+/g) ?? [],
  )
  const defaults = new Map<string, string>()
  return words.map(word => {
    const [name = '', value = defaults.get(name) ?? ''] = word.replace(/["']/g, '').split(/=(.*)/)
    if (!defaults.has(name)) defaults.set(name, value)
    return { name, value }
  })
}

function exposedSecrets({ dir, file, secrets }: ImageBuild): string[] {
  const rules = ignoreRulesOfBuild(dir, file)
  return secrets
    .flatMap(secret => ('src' in secret && isBelow(secret.src, resolve(dir)) ? secret.src : []))
    .map(src => relativePath(resolve(dir), src))
    .filter(path => !rules.ignores(path))
}
