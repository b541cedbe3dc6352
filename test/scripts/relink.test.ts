import { expect, test } from 'bun:test'
import { mkdirSync, mkdtempSync, readdirSync, readlinkSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { scratchDir } from '../files.ts'

const root = join(import.meta.dir, '../..')
const dir = scratchDir()

/** Returns the path of a command that links to `target`, beside a link `fnd` to this checkout. */
function linkTo(target: string): string {
  const modules = mkdtempSync(join(dir, 'modules-'))
  symlinkSync(root, join(modules, 'fnd'))
  mkdirSync(join(modules, 'bin'))
  symlinkSync(target, join(modules, 'bin/fnd'))
  return join(modules, 'bin/fnd')
}

function postinstall(command: string) {
  const env = { ...process.env, npm_config_global_prefix: join(command, '../..') }
  return $`node ${root}/packaging/postinstall.mjs`.cwd(dir).env(env)
}

test("npm's link changes to the shell script, and a user's link to it stays", async () => {
  const ofNpm = linkTo('../fnd/scripts/fnd.mjs')
  const ofUser = linkTo(ofNpm)
  await postinstall(ofUser)
  expect(readlinkSync(ofNpm)).toBe('../fnd/packaging/fnd.sh')
  expect(readlinkSync(ofUser)).toBe(ofNpm)
  expect(readdirSync(join(ofNpm, '..'))).toEqual(['fnd'])
})

test('a link to another program stays', async () => {
  const command = linkTo('/bin/sh')
  await postinstall(command)
  expect(readlinkSync(command)).toBe('/bin/sh')
})
