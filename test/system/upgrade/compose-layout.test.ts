/** 0.8.0 created no subfolders of an unsynced mount, and ignored the modes of secrets. */

import { expect, test } from 'bun:test'
import { until } from '../../until.ts'
import { MountingStack, makeShellImage, shellService } from '../compose/mounting-stack.ts'
import { Daemon } from '../docker/daemon.ts'
import { startDockerNode, withoutNetworkPool } from '../docker/shared.ts'
import { binaryOf, releaseOf } from './releases.ts'

test('the upgrade restarts nothing, and the next deploy applies the file', async () => {
  const released = await binaryOf(releaseOf('d661c39'))
  await using daemon = await Daemon.start({ bridge: true })
  await makeShellImage(daemon.docker)
  await using fnd = await startDockerNode(daemon, withoutNetworkPool, released)
  using stack = new MountingStack(fnd, 'shop', {
    'dumps/daily/.gitkeep': '',
    'conf/a': '',
    word: 'a',
  })
  const top = { secrets: { word: { file: 'word' } }, configs: { word: { file: 'word' } } }
  const db = shellService(['./dumps:/dumps', './conf:/conf:ro'], {
    secrets: [{ source: 'word', mode: '0400' }],
    configs: [{ source: 'word', mode: '0400' }],
  })
  await stack.deploy({ db }, { top, client: released })
  expect(await stack.sh('db', 'touch /tmp/run; ls /dumps')).toBe('')

  await fnd.stop('SIGKILL')
  await fnd.start()
  const isAdopted = async () => /has kept running/.test((await stack.run('logs shop/db')).stdout)
  await until(isAdopted, 'the container is adopted', 90_000)
  const read = 'echo $(ls /tmp) $(ls /dumps) $(stat -c %a /run/secrets/word)'
  expect(await stack.sh('db', read)).toBe('run 444')
  await stack.deploy({ db }, { top })
  expect(await stack.sh('db', read)).toBe('daily 400')
  await stack.ok('stop shop')
}, 900_000)
