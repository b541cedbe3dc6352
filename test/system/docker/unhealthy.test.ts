/** Containers whose health command needs another service of their app. */
import { expect, test } from 'bun:test'
import { sharedWorkspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { makeServiceImage } from './service-images.ts'
import { sharedDockerNode } from './shared.ts'

const waitMs = 90_000
const { fnd } = await sharedDockerNode(docker =>
  makeServiceImage(docker, 'httpd', 'server:1', ['CMD ["/server"]', 'EXPOSE 80'], {
    '/server': '#!/bin/sh\nhostname -i > /www/index.html\nexec httpd -f -p 80 -h /www',
  }),
)
const work = sharedWorkspace(fnd)

test('they keep serving while that service is away, with or without a volume', async () => {
  const common = { image: 'server:1', pull: 'never', memory: 64, stop_timeout: 1, port: 80 }
  const checked = {
    ...common,
    health_command: ['wget', '-qO-', 'http://db:5432/'],
    health_interval: 1,
    start_timeout: 20,
    depends_on: ['db'],
  }
  const services = {
    db: {
      ...common,
      port: undefined,
      start: 'touch /www/index.html; httpd -f -p 5432 -h /www',
      tcp: [5432],
    },
    web: { ...checked, instances: 2 },
    wiki: { ...checked, volumes: ['/data'] },
  }
  work.write({ 'app.yaml': JSON.stringify({ name: 'shop', services }) })
  await work.ok('deploy')
  const addresses = async (): Promise<Set<string>> => {
    const found = new Set<string>()
    for (const name of ['web', 'web', 'web', 'wiki']) found.add(await work.get(`/t/shop/${name}/`))
    return found
  }
  const hasStatus = async (...texts: RegExp[]): Promise<boolean> => {
    const { stdout } = await work.run('status')
    return texts.every(text => text.test(stdout))
  }
  const before = await addresses()
  expect(before.size).toBe(3)

  await work.ok('stop shop/db')
  const unhealthy = [/web is unhealthy .*its 2 instances keep serving/, /wiki is unhealthy/]
  await until(() => hasStatus(...unhealthy), 'both are unhealthy', waitMs)
  expect(await addresses()).toEqual(before)
  expect(await work.ok('logs shop')).not.toContain('replacing the instance')

  await work.ok('start shop/db')
  await until(() => hasStatus(/3 up/, /2 of 2 instances on 1 node\n/), 'all are up', waitMs)
  expect(await work.ok('logs shop/wiki')).toContain('passes its health check again')
}, 300_000)
