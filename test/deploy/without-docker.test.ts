import { expect, test } from 'bun:test'
import { commandsSetting, ownCommandOnly } from '../../src/model/images/service.ts'
import { Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

test.each([
  ['with', { 'fnd.io/volumes': '/data' }],
  ['without', {}],
])(
  'an image %s a volume can be changed while Docker is down',
  async (_, volume) => {
    await using fnd = await Fnd.start({ DOCKER_HOST: 'unix:///absent/docker.sock' })
    using work = new Workspace(fnd, {})
    const app = await fnd.api('POST', '/v2/apps', { name: 'shop' })
    const annotations = { [commandsSetting]: ownCommandOnly, 'fnd.io/always-on': true, ...volume }
    await fnd.api('POST', '/v2/fns', { app_id: app.id, name: 'db', image: 'db:1', annotations })
    await until(async () => (await work.run('status')).stdout.includes('start Docker on its node'))
    const { code, stderr } = await work.run('fns update shop/db --memory 300')
    expect(stderr).toContain('The Docker daemon cannot be reached')
    expect(stderr).not.toContain('fnd logs')
    expect(code).toBe(0)
  },
  120_000,
)
