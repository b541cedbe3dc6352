/** A project with the real sharp, whose packages come from a cache because the test is offline. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { inRunnerNetwork } from '../runner-network.ts'

const { packages } = JSON.parse(
  readFileSync(join(import.meta.dir, 'samples/package-lock.json'), 'utf8'),
)

export const imageWidth = '3'

const code = `const sharp = require('sharp')
const create = { width: ${imageWidth}, height: 1, channels: 3, background: 'red' }
module.exports = async () =>
  String((await sharp({ create }).png().toBuffer({ resolveWithObject: true })).info.width)`

/** Writes the project into `dir`, and fills `cache` with its packages for each of the platforms. */
export async function writeSharpProject(
  dir: string,
  cache: string,
  platforms: readonly (readonly [os: string, cpu: string])[],
): Promise<void> {
  mkdirSync(dir, { recursive: true })
  const manifest = {
    main: 'width.js',
    scripts: { build: 'node build.js' },
    dependencies: { sharp: packages['node_modules/sharp'].version },
  }
  writeFileSync(join(dir, 'package.json'), JSON.stringify(manifest))
  writeFileSync(join(dir, 'width.js'), code)
  writeFileSync(join(dir, 'build.js'), `require('./width.js')().then(console.log)`)
  const npm = [...inRunnerNetwork, 'npm', '--ignore-scripts', `--cache=${cache}`]
  await $`${npm} install --package-lock-only`.cwd(dir).quiet()
  for (const [os, cpu] of platforms) {
    await $`${npm} ci --os=${os} --cpu=${cpu} && rm -r node_modules`.cwd(dir).quiet()
  }
}
