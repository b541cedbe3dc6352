import { expect, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { binaryOf, type Release, releases } from './releases.ts'

test('a project with a start script is still deployed to a released server', async () => {
  await using fnd = new Fnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
  await fnd.start(await binaryOf(releases[1] as Release))
  using work = new Workspace(fnd, {
    'site/package.json': '{ "scripts": { "start": "WORD=hi node a.js" } }',
    'site/a.js': `require('http').createServer((_, res) => res.end(process.env.WORD)).listen(3000)`,
  })
  const { code, stderr } = await work.run('deploy site')
  expect(code, stderr).toBe(0)
  expect(stderr).toContain('mode: function (a node is too old for web services)')
  expect(await work.get('/t/site/site')).toBe('hi')
  expect(await work.fails('deploy site --mode service')).toMatch(/too old|upgrade/)
}, 300_000)
