/** The server itself waits for the rollout of a service with an HTTP port, state and no trigger. */
import { expect, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImage } from './service-images.ts'

/** If `WAIT` is set, the service listens only once its volume has the file `go`. */
const script = `echo "starting $WAIT"
while [ -n "$WAIT" ] && [ ! -e /data/go ]; do sleep 0.1; done
exec httpd -f -p 8080 -h /www`

const line =
  'deploy --image store:1 --pull never --app shop --name store --volume /data ' +
  '--any-port --port 8080 --no-trigger --stop-timeout 1'

test('a deploy waits for the next start if another command has cancelled the first', async () => {
  await using daemon = await Daemon.start({ bridge: true })
  const changes = ['CMD ["sh", "/start"]', 'EXPOSE 8080']
  await makeServiceImage(daemon.docker, 'httpd', 'store:1', changes, { '/start': script })
  await using fnd = await Fnd.start({ DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' })
  using work = new Workspace(fnd, { go: '' })
  await work.ok(line)
  const deploy = work.start(`${line} --config WAIT=slowly`)
  const hasStarted = async () => (await work.ok('logs shop/store')).includes('starting slowly')
  await until(hasStarted, 'the new instance starts', 120_000)
  // A copy into the volume stops all that uses it.
  await work.ok('volumes cp go shop/store:/data/go')
  const result = await deploy.ended
  await work.ok('stop shop')
  expect(result).toStartWith('0 ')
}, 240_000)
