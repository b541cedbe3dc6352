/** Local processes of other users and in containers may not join without a token. */
import { expect, test } from 'bun:test'
import { isClientTrusted } from '../../cluster/join/local-process-setup.ts'

const nobody = ['setpriv', '--reuid', '65534', '--clear-groups', '--bounding-set=-all']

test('a process of another user is not trusted', async () => {
  expect(await isClientTrusted('127.0.0.1', '127.0.0.1', nobody)).toBe(false)
  expect(await isClientTrusted('::', '127.0.0.1', nobody)).toBe(false)
})

test('root in a container on the host network is not trusted', async () => {
  const container = ['unshare', '--pid', '--fork', '--kill-child']
  expect(await isClientTrusted('127.0.0.1', '127.0.0.1', container)).toBe(false)
})
