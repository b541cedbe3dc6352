/** The container through which fnd reads the files of an image. */
import { expect, test } from 'bun:test'
import { FndError } from '../../../src/base/errors.ts'
import { FakeDaemon } from './fake-daemon.ts'

test('a removal that gets no response hides neither the result nor the error', async () => {
  await using daemon = new FakeDaemon()
  daemon.dropped.add('delete')
  const { launcher } = daemon
  const failure = new FndError('docker-unavailable')
  await expect(launcher.withIdleContainer('image', () => Promise.reject(failure))).rejects.toBe(
    failure,
  )
  expect(await launcher.withIdleContainer('image', async () => 'read')).toBe('read')
})
