/** Deploys that lack a file or a profile of the last one. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { runOnTerminal } from '../../deploy/terminal.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import { sharedDockerNode } from '../docker/shared.ts'

setDefaultTimeout(400_000)

const { fnd } = await sharedDockerNode(docker =>
  makeServiceImage(docker, 'httpd', 'box:1', [
    'CMD httpd -p 80 -h /tmp; exec httpd -f -p 81 -h /www',
  ]),
)

const page = 'hello from httpd'
const hintIn = (text: string): string => /: fnd (deploy .*)/.exec(text)?.[1] ?? 'no hint'

test('a forgotten file changes no address, however often it is forgotten', async () => {
  using work = new Workspace(fnd, {
    'compose.yaml': `name: shop
services:
  web: {image: "box:1", ports: [80, 81]}
  api: {image: "box:1"}
  removed: {image: "box:1", ports: [81]}
  closed: {image: "box:1", ports: [81]}
  guarded: {image: "box:1", ports: [81], x-fnd: {private: false}}
  signed: {image: "box:1", ports: [81]}`,
    'ops/fnd.yaml': `services:
  web: {x-fnd: {host: shop.example.com, port: 81, redirect_www: true}}
  api: {x-fnd: {host: api.example.com, port: 81}}
  removed: !reset null
  closed: {ports: !reset []}
  guarded: {x-fnd: {private: true}}
  signed: {x-fnd: {jwt_key: made-up}}`,
  })
  const visitAll = (): Promise<string[]> =>
    Promise.all([
      ...['shop', 'api'].map(name => work.get('/', { headers: { host: `${name}.example.com` } })),
      ...['removed', 'closed', 'guarded', 'signed'].map(name => work.get(`/t/shop/${name}/`)),
    ])
  await work.ok('deploy compose.yaml ops/fnd.yaml')
  const triggers = await work.json('triggers list shop')
  const intended = [page, page, '404', '404', '401', '401']
  expect(await visitAll()).toEqual(intended)

  expect(await runOnTerminal(fnd, work, 'deploy compose.yaml', 'no')).toMatchObject({
    code: 2,
    questions: 1,
  })
  expect(await work.ok('fns')).not.toContain('removed')
  for (const _ of [1, 2]) {
    const { code, stderr } = await work.run('deploy compose.yaml')
    expect(code, stderr).toBe(0)
    expect(stderr).toContain('warning: shop was deployed with ops/fnd.yaml')
    expect(stderr).toContain('other settings from there are removed')
    expect(hintIn(stderr)).toBe('deploy compose.yaml ops/fnd.yaml')
    expect(await visitAll()).toEqual(intended)
    expect(await work.json('triggers list shop')).toEqual(triggers)
  }
  expect(await runOnTerminal(fnd, work, 'deploy compose.yaml', 'deploy')).toMatchObject({
    code: 0,
    questions: 1,
  })
  expect(await runOnTerminal(fnd, work, 'deploy compose.yaml --yes', 'no')).toMatchObject({
    code: 0,
    questions: 0,
  })
  const complete = { code: 0, stderr: expect.not.stringContaining('was deployed with') }
  expect(await work.run(hintIn(await work.fails('deploy')))).toMatchObject(complete)
  expect(await work.run(`diff ${work.dir}/compose.yaml ./ops/fnd.yaml`)).toMatchObject(complete)

  // Even --prune keeps the key of `signed`.
  await work.ok('deploy compose.yaml --prune')
  expect((await visitAll()).map(one => one === page)).toEqual([
    false,
    false,
    true,
    true,
    true,
    false,
  ])
  expect(await work.run('deploy compose.yaml')).toMatchObject(complete)
})

test('a forgotten profile counts too, also if a variable had named it', async () => {
  using work = new Workspace(fnd, {
    'compose.yaml': `services:
  web: {image: "box:1", ports: [81], profiles: [live]}
  debug: {image: "box:1", ports: [81], profiles: [dev]}`,
  })
  await work.ok('deploy compose.yaml --app blog', { env: { COMPOSE_PROFILES: 'live' } })
  const { stderr } = await work.run('deploy compose.yaml --app blog --profile dev')
  expect(stderr).toContain('blog was deployed with the profile live')
  expect([await work.get('/t/blog/web/'), await work.get('/t/blog/debug/')]).toEqual([page, '404'])
  expect(await work.ok(hintIn(stderr))).toContain('blog: no changes')
  await work.ok('deploy compose.yaml --app blog --profile *')
  expect(await work.get('/t/blog/debug/')).toBe(page)
})
