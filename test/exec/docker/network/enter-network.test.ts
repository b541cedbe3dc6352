import { expect, test } from 'bun:test'
import {
  listenInNetworkOf,
  waitForHolder,
} from '../../../../src/exec/docker/network/enter-network.ts'

test('a holder is accepted once its process has executed the program', async () => {
  await using holder = Bun.spawn(['bash', '-c', 'read; exec -a /hold cat'], { stdin: 'pipe' })
  const enter = () => listenInNetworkOf(holder.pid, () => new DisposableStack())
  expect(enter).toThrow('Redis is unavailable')
  const waiting = waitForHolder(holder.pid)
  holder.stdin.write('\n')
  await waiting
  // It shares this process's network, in which the port is open already.
  expect(enter()).toBeUndefined()
})
