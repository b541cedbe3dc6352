/** Work that is recorded before it runs gets a record of its outcome. */
import { expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect } from 'node:net'
import { openWorkspace } from '../../deploy/in-process-workspace.ts'
import { until } from '../../until.ts'
import { Receiver } from '../../webhook/receiver.ts'

const { fnd, work } = await openWorkspace()

async function summariesOf(action: string): Promise<string[]> {
  return (await fnd.audit(`action=${action}`)).map(({ summary }) => summary).toReversed()
}

test('a release command is done or has failed', async () => {
  const deploy = 'deploy job --app shop --name job --no-check'
  work.write({ 'job/Procfile': 'release: exit 3\nworker: sleep 1000' })
  await work.fails(deploy)
  work.write({ 'job/Procfile': 'release: true\nworker: sleep 1000' })
  await work.ok(`${deploy} --no-wait`)
  expect(await summariesOf('fn.release')).toEqual(['started', 'failed', 'started', 'done'])
  await fnd.ok(`DELETE /v2/apps/${(await fnd.ok('GET /v2/apps?name=shop')).items[0].id}`)
})

test('a backup is done when all of it was sent, and has failed if its client left', async () => {
  // The download must be larger than the buffers of a connection.
  work.write({ 'site/index.html': '', 'site/large.bin': randomBytes(32 * 2 ** 20) })
  await work.ok('deploy site --app blog --name site')
  await work.ok('backup saved')
  expect(await summariesOf('backup.download')).toEqual(['started', 'done'])
  const socket = connect(Number(new URL(fnd.url).port), '127.0.0.1')
  const headers = `host: localhost\r\nauthorization: Bearer ${fnd.root}\r\n`
  socket.write(`GET /fnd/v1/backup HTTP/1.1\r\n${headers}\r\n`)
  await once(socket, 'data')
  socket.destroy()
  await until(async () => (await summariesOf('backup.download')).length === 4, 'it is recorded')
  expect((await summariesOf('backup.download')).at(-1)).toBe('failed (client-gone)')
})

test.each([
  ['POST /fnd/v1/offsite/run', 'offsite.run', ['started', 'failed (offsite-not-enabled)']],
  ['POST /fnd/v1/nodes/9/promote', 'node.promote', ['', 'failed (node-not-found)']],
])('the refusal of %s is recorded', async (line, action, summaries) => {
  expect((await fnd.send(fnd.root, line)).status).toBeGreaterThanOrEqual(400)
  await until(async () => (await summariesOf(action)).length === 2, 'the outcome is written')
  expect(await summariesOf(action)).toEqual(summaries)
})

test('a test message that is not delivered has failed', async () => {
  await using receiver = new Receiver()
  await work.ok(`webhook set ${receiver.url}`)
  await work.ok('webhook test')
  receiver.status = 404
  await work.fails('webhook test')
  expect(await summariesOf('webhook.test')).toEqual(['', '', 'failed'])
})
