import { expect, spyOn, test } from 'bun:test'
import { JournaledLog } from '../../src/store/log/log.ts'
import { openServer } from '../api/access/server.ts'

test('a single node with a slow disk is the leader when its first client arrives', async () => {
  const { write } = JournaledLog.prototype
  using writes = spyOn(JournaledLog.prototype, 'write')
  // The first write is the node's vote for itself.
  writes.mockImplementationOnce(function (this: JournaledLog, change, done) {
    write.call(this, change, error => setTimeout(() => done(error), 2000))
  })
  const fnd = await openServer()
  await using _ = { [Symbol.asyncDispose]: fnd.close }
  expect((await fnd.ok('GET /fnd/v1/status')).cluster.leader_id).toBe(1)
})
