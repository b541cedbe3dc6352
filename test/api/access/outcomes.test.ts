/** Work that is recorded before it runs gets a record of its outcome. */
import { expect, test } from 'bun:test'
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

test('a backup is done when all of it was sent', async () => {
  await fnd.ok('GET /fnd/v1/backup')
  expect(await summariesOf('backup.download')).toEqual(['started', 'done'])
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
