/** `fnd nodes rm` on three real nodes, while calls pass through the node that is removed. */

import { expect, test } from 'bun:test'
import type { Fnd } from '../e2e/fnd.ts'
import { Gates } from '../e2e/gates.ts'
import { cli, LocalCluster } from './local-cluster.ts'

/** Responds with what the test's server responds, and so runs for as long as the test wants. */
const source = `export default { async fetch(request) {
  const gate = await fetch(await request.text())
  return new Response(await gate.text())
} }`
/** A removal that does not wait for calls is over long before this. */
const holdMs = 2000

test('calls that are forwarded by or to a node finish before it is removed', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '2s' })
  const [home, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  using gates = new Gates()
  // Drained nodes forward every call.
  for (const id of [2, 3]) await home.api('POST', `/fnd/v1/nodes/${id}/drain`)
  const fn = await home.deploy('held', { source }, { timeout: 120 })
  await cluster.waitUntilConverged()

  const startCall = async (through: Fnd) => {
    const name = String(through.port)
    const init = { method: 'POST', body: gates.url + name }
    const response = fetch(`${through.url}/invoke/${fn.id}`, init)
    return { response, open: await gates.reached(name) }
  }
  const removeDuring = async (call: Awaited<ReturnType<typeof startCall>>, id: number) => {
    expect(await cli(second, 'nodes', 'rm', '--no-wait', String(id))).toMatchObject({ code: 0 })
    await Bun.sleep(holdMs)
    call.open('finished')
    expect(await (await call.response).text()).toBe('finished')
    expect(await cluster.node(id - 1).exited).toBe(0)
  }

  await removeDuring(await startCall(third), 3)
  const onHome = await startCall(second)
  await home.api('POST', '/fnd/v1/nodes/2/undrain')
  await removeDuring(onHome, 1)
})
