/** Which deploy a rollback addresses after a job, and which files its snapshots have. */

import { expect, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import { startDockerNode } from '../docker/shared.ts'

const composeWith = (db: number, web: number): string => `name: shop
services:
  db:
    image: box:${db}
    pull_policy: never
    stop_signal: SIGKILL
    ports: [8080]
    volumes: ['rows:/data']
  migrate:
    image: box:1
    pull_policy: never
    command: [sh, -c, 'test ! -e /data/broken']
    volumes: ['rows:/data']
    depends_on: [db]
  shop:
    image: box:1
    pull_policy: never
    stop_signal: SIGKILL
    environment: {RELEASE: '${web}'}
    command: [httpd, -f, -p, '8080']
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {rows: }`

test('a rollback stops at a failed job, and the restored files fit the older image', async () => {
  await using daemon = await Daemon.start({ bridge: true })
  for (const n of [1, 2]) {
    const script = `echo > /data/format${n}; exec httpd -f -p 8080 -h /data`
    await makeServiceImage(daemon.docker, 'httpd', `box:${n}`, [`CMD ["sh", "-c", "${script}"]`])
  }
  await using fnd = await startDockerNode(daemon)
  using work = new Workspace(fnd, { broken: '' })
  const run = async (line: string, expected = 0): Promise<string> => {
    const { code, stdout, stderr } = await work.run(line, { env: { DOCKER_HOST: daemon.host } })
    expect(code, stderr).toBe(expected)
    return stderr + stdout
  }
  const deploy = (db: number, web: number, code = 0): Promise<string> => {
    work.write({ 'compose.yaml': composeWith(db, web) })
    return run('deploy compose.yaml', code)
  }
  await deploy(1, 1)
  expect(await deploy(2, 1)).toContain('saved the data first')
  await deploy(2, 1)
  await run('volumes cp broken shop/db:/data/broken')
  await deploy(2, 2, 1)
  expect(await run('rollback shop/')).toMatch(/--snapshots db=\d+\n.*shop was not changed/s)
  const output = await run('rollback shop/')
  expect(output).toMatch(/older image box:1.*rolled back shop to release 1/s)

  const restore = `${/fnd (volumes restore .*)/.exec(output)?.[1]} --yes`
  const undoOf = async () => /to undo this, run: fnd (.*)/.exec(await run(restore))?.[1] ?? ''
  await run('stop shop')
  const undo = await undoOf()
  expect(await undoOf()).toBe(undo)
  await run('start shop')
  expect(await work.get('/t/shop/db/format2')).toBe('404')
  await run('stop shop')
  expect(await undoOf()).not.toBe(undo)

  const refusal = await work.fails('volumes restore shop/ --before-deploy 99')
  expect(await run(/with: fnd (.*)/.exec(refusal)?.[1] ?? '')).toContain('rollback to 1')
}, 400_000)
