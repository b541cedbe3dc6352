/** The command line explains a refusal with its cause and a next step. */
import { beforeAll, expect, test } from 'bun:test'
import { markSuperseded } from '../../src/cluster/recovery/markers.ts'
import { cli, deploy } from '../tls/clients.ts'
import { Fnd, sharedFnd } from './fnd.ts'

const source = 'export default () => 1'
const fnd = sharedFnd()

beforeAll(async () => {
  await deploy(fnd, 'site', source, '--app', 'shop', '--url', fnd.url)
})

test('a call that was rejected before it ran does not point to its logs', async () => {
  const { err } = await cli(
    { FND_DATA: fnd.dataDir, FND_URL: fnd.url },
    'call',
    'shop/site',
    '--delay',
    'soon',
  )
  expect(err).toContain('hint: correct the request')
})

test('the doctor fails the data directory of a superseded member', async () => {
  await using stopped = await Fnd.start()
  await stopped.stop()
  await markSuperseded(stopped.dataDir, 'another node was recovered')
  const env = { ...stopped.environment, FND_URL: stopped.url }
  const { code, out } = await cli(env, 'doctor')
  expect(out).toContain('another node was recovered')
  expect(code).not.toBe(0)
})
