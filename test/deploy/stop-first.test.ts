import { expect, test } from 'bun:test'
import { LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { Workspace } from './workspace.ts'

const sourceOf = (word: string): string => `
if (process.env.BROKEN) process.exit(1)
console.log('@${word}')
process.on('SIGTERM', () => setTimeout(() => { console.log('@${word}'); process.exit() }, 1500))
require('http').createServer((_, response) => response.end('${word}')).listen(process.env.PORT)`

test('with stop-first, no node runs a version before all have ended the other', async () => {
  await using cluster = await LocalCluster.start(3)
  using work = new Workspace(cluster.node(0), {
    'package.json': JSON.stringify({ scripts: { start: 'node server.js' } }),
    'server.js': sourceOf('old'),
  })
  const deploy = 'deploy . --app shop --name web --min-instances 1 --update-order stop-first'
  await work.ok(deploy)
  work.write({ 'server.js': sourceOf('new') })
  const responses = new Set<string>()
  let isOver = false
  const visitors = cluster.nodes.map(async ({ url }) => {
    for (; !isOver; await Bun.sleep(50)) responses.add(await work.get(`${url}/t/shop/web`))
  })
  try {
    await work.ok(deploy)
    await work.ok('rollback shop/web')
  } finally {
    isOver = true
    await Promise.all(visitors)
  }
  expect([...responses].sort()).toEqual(['new', 'old'])
  const words = (await work.ok('logs shop/web')).match(/@\w+/g)?.join('')
  expect(words).toMatch(/^(@old){6,}(@new){6,}(@old)+$/)

  expect((await work.run('config set shop/web BROKEN=1')).code).toBe(1)
  expect(await work.get('/t/shop/web')).toBe('old')
})
