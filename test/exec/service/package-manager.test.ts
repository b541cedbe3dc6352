/** The stand-in for npm, yarn and pnpm, run by a real shell in a workspace. */
import { expect, test } from 'bun:test'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { writeCommands } from '../../../src/exec/service/commands.ts'
import { scratchDir } from '../../files.ts'

const root = scratchDir()
const commands = join(root, 'commands')
writeCommands(commands, commands, process.execPath)

const name = 'echo $npm_package_name'
const waitFor = (own: string, other: string) =>
  `touch ../${own}; until [ -e ../${other} ]; do sleep 0.01; done; echo met`
const packages = {
  '': {
    name: 'root',
    workspaces: ['apps/*', '!apps/old'],
    config: { port: 81, db: { name: "it's" } },
    scripts: {
      name,
      all: 'npm run all --workspaces',
      loop: 'yarn again',
      again: 'pnpm run loop',
      preconfig: 'echo pre',
      config: 'echo $npm_package_config_port $npm_package_config_db_name',
    },
  },
  'apps/api': {
    name: '@shop/api',
    dependencies: { lib: '*' },
    scripts: { name, all: name, only: name, meet: waitFor('a', 'b'), fail: 'exit 3' },
  },
  'apps/lib': { name: 'lib', scripts: { name, all: name, meet: waitFor('b', 'a'), fail: ':' } },
  'apps/old': { name: 'old', scripts: { name } },
}
for (const [dir, json] of Object.entries(packages)) {
  mkdirSync(join(root, 'shop', dir), { recursive: true })
  writeFileSync(join(root, 'shop', dir, 'package.json'), JSON.stringify(json))
}

async function run(line: string) {
  const env = { PATH: `${commands}/any:${commands}/embedded:/usr/bin:/bin` }
  const child = Bun.spawn(['sh', '-c', `exec 2>&1; ${line}`], { cwd: join(root, 'shop'), env })
  const output = (await child.stdout.text()).trim().replaceAll('\n', ', ')
  return { output, code: await child.exited }
}

test.each([
  ['npm run all', '@shop/api, lib'],
  ['npm run only -ws --if-present', '@shop/api'],
  ['npm run name --workspaces --include-workspace-root', 'root, @shop/api, lib'],
  ['npm run name -w lib --workspace=apps/api', 'lib, @shop/api'],
  ['npm run name --workspaces=false', 'root'],
  ['pnpm -r name', 'lib, @shop/api'],
  ['pnpm run --recursive only', '@shop/api'],
  ['pnpm --filter api... name', 'lib, @shop/api'],
  ['pnpm --filter "./apps/*" --filter "!lib" name', '@shop/api'],
  ['pnpm --parallel meet', 'met, met'],
  ['cd apps/lib && pnpm -w run name', 'root'],
  ['yarn workspaces run name', '@shop/api, lib'],
  ['yarn workspaces foreach -Api run name | sort', '@shop/api, lib'],
  ['yarn workspace lib name', 'lib'],
  ['npm run config', "pre, 81 it's"],
  ['node --run config', "81 it's"],
])('%s prints %s', async (line, output) => {
  expect(await run(line)).toEqual({ output, code: 0 })
})

test.each([
  ['npm run loop', /script "loop" of .* starts itself: yarn again/, 1],
  ['npm run only --workspaces', /lib\/package.json has no script "only"/, 127],
  ['pnpm -r nothing', /no workspace has a script "nothing"/, 127],
  ['npm run fail --workspaces', /^$/, 3],
  ['pnpm --parallel fail', /^$/, 1],
])('%s fails', async (line, output, code) => {
  expect(await run(line)).toEqual({ output: expect.stringMatching(output), code })
})
