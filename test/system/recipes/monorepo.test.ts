/** Follows monorepo.md with each package manager. The workspace needs nothing from a registry. */
import { afterAll, expect, setDefaultTimeout, test } from 'bun:test'
import { generated } from '../services/generate.ts'
import { Page } from './page.ts'
import { Reader, recipeMs, startServer } from './reader.ts'

setDefaultTimeout(recipeMs)

const node = await startServer({ isPlainHttp: true })
afterAll(() => node[Symbol.asyncDispose]())

const download = `
  echo '{}' > package.json
  npm install pnpm@12.32.0 yarn-1@npm:yarn@1.22.22 yarn-4@npm:@yarnpkg/cli-dist@4.19.0`

const ofPage = 'pnpm --filter @acme/db migrate'
const ofYarn = { release: 'yarn workspace @acme/db migrate', buildAll: 'yarn workspaces run build' }
const managers = [
  { name: 'pnpm', program: '.bin/pnpm', release: ofPage, buildAll: 'pnpm -r build' },
  { name: 'npm', release: 'npm run migrate -w @acme/db', buildAll: 'npm run build --workspaces' },
  { name: 'yarn', program: 'yarn-1/bin/yarn.js', ...ofYarn },
  { name: 'yarn', program: 'yarn-4/bin/yarn.js', ...ofYarn },
]

/** A build copies in the output of its dependency, so a wrong order gives an old price. */
const build = `
  import fs from 'node:fs'
  const { name, dependencies = {} } = JSON.parse(fs.readFileSync('package.json'))
  const [used] = Object.keys(dependencies)
  const { price } = await import(used ? process.cwd() + '/uses.js' : process.cwd() + '/price.js')
  fs.mkdirSync('dist', { recursive: true })
  fs.writeFileSync('dist/index.js', 'export const price = ' + price)
  if (fs.existsSync('server.js')) fs.copyFileSync('server.js', 'dist/server.js')
  fs.appendFileSync('../../builds.log', name + ' ')`

const server = `
  import { createServer } from 'node:http'
  import { price as shared } from '@acme/core'
  import { price } from './index.js'
  createServer((_, response) => response.end(price + ' ' + shared)).listen(process.env.PORT)`

function workspaceOf(manager: string, buildAll: string): Record<string, string> {
  const version = manager === 'pnpm' ? 'workspace:*' : '*'
  const packageOf = (dir: string, used?: string, scripts = {}): Record<string, string> => ({
    [`${dir}/package.json`]: JSON.stringify({
      name: dir.replace(/.*\//, '@acme/'),
      version: '1.0.0',
      type: 'module',
      exports: './dist/index.js',
      scripts: { build: 'node ../../build.mjs', ...scripts },
      ...(used && { dependencies: { [used]: version } }),
    }),
    ...(used && { [`${dir}/uses.js`]: `export { price } from '${used}'` }),
  })
  const patterns = ['apps/*', 'packages/*']
  const workspaces = manager === 'pnpm' ? undefined : patterns
  return {
    'package.json': JSON.stringify({ private: true, workspaces, scripts: { build: buildAll } }),
    ...(manager === 'pnpm' && { 'pnpm-workspace.yaml': `packages: ${JSON.stringify(patterns)}` }),
    '.yarnrc.yml': 'nodeLinker: node-modules\nenableTelemetry: false\n',
    '../.npmrc': 'audit=false\nupdate-notifier=false\nignore-scripts=false\n',
    'build.mjs': build,
    ...packageOf('apps/web', '@acme/core', { start: 'node dist/server.js' }),
    ...packageOf('apps/api', '@acme/core'),
    ...packageOf('apps/unrelated', '@acme/core', { build: 'exit 1' }),
    ...packageOf('packages/core', '@acme/prices'),
    ...packageOf('packages/prices'),
    ...packageOf('packages/db', '@acme/prices', { migrate: 'node migrate.js' }),
    'apps/web/server.js': server,
    'apps/api/server.js': server,
    'packages/db/migrate.js': `import { price } from './dist/index.js'\nconsole.log('migrated', price)`,
  }
}

test.each(managers)('$name (%#) builds what the services need, once', async manager => {
  const { name, program, release, buildAll } = manager
  const page = new Page('monorepo')
  const programs = await generated('package-managers', download)
  const reader = new Reader(node)
  if (program) await reader.run(`ln -s ${programs}/node_modules/${program} ~/bin/${name}`)
  const procfile = page.file('apps/api/Procfile').replace(ofPage, release)
  reader.write({ ...workspaceOf(name, buildAll), ...page.files('app.yaml') })
  reader.write({ 'apps/api/Procfile': procfile })
  // A fresh clone has a lock file, and nothing else of an install.
  await reader.run(`${name} install && rm -rf node_modules */*/node_modules`)

  const deploy = page.take('Deploy it')
  for (const price of [1, 2]) {
    reader.write({ 'packages/prices/price.js': `export const price = ${price}`, 'builds.log': '' })
    const output = await reader.run(deploy)
    expect(output.match(/^running: \w+ (?:ci|install)/gm)).toHaveLength(1)
    expect(output).toContain(`migrated ${price}`)
    const built = (await reader.run('cat builds.log')).replaceAll('@acme/', '')
    expect(built).toBe('prices core web db api')
    for (const host of ['shop', 'api'])
      expect(await reader.visit(`http://${host}.example.com/`)).toBe(`${price} ${price}`)
  }
  expect(await reader.run(page.take('What is uploaded'))).toContain('migrated 2')
  expect(await reader.run('fnd exec shop/web -- ls .. ../../packages')).not.toMatch(
    /api|unrelated|db/,
  )
  page.expectAllUsed()

  const all = name === 'pnpm' ? 'pnpm -r migrate' : 'npm run migrate --workspaces --if-present'
  reader.write({ 'apps/api/Procfile': procfile.replace(release, all) })
  expect(await reader.run('fnd deploy')).toContain('migrated 2')
  await reader.run('fnd apps delete shop --recursive --yes')
})
