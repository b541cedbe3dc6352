/**
 * Works around a bug of `npm install -g <git URL>`. For a package with a `build` script, npm runs
 * `npm install` in its temporary clone, and that inherits `-g`: it replaces the destination with a
 * link to the clone, which is deleted a moment later. This puts a directory back.
 *
 * `bundleDependencies` in package.json is the other half. It bundles nothing, since it names a
 * development dependency, but makes npm unpack fnd before it writes dependencies into it.
 */
import { existsSync, mkdirSync, realpathSync, unlinkSync } from 'node:fs'
import { basename, join } from 'node:path'

const { npm_config_global_prefix: prefix, _PACOTE_NO_PREPARE_: isInnerInstall } = process.env
const clone = process.cwd()

if (prefix && !isInnerInstall && basename(clone).startsWith('git-clone')) {
  const destination = join(prefix, process.platform === 'win32' ? '' : 'lib', 'node_modules/fnd')
  if (existsSync(destination) && realpathSync(destination) === clone) {
    unlinkSync(destination)
    mkdirSync(destination)
  }
}
