/**
 * Starts a node with a 2 MB request limit and two functions: `hints`, which sends 103 Early Hints,
 * and `echo`. Both set hop-by-hop headers. Shared by public-port.test.ts and early-hints.test.ts.
 */
import { beforeAll } from 'bun:test'
import { programOf, sharedFnd } from './fnd.ts'

const earlyHintsProgram =
  programOf(`require('node:net').createServer(socket => socket.on('data', () => {
  socket.write('HTTP/1.1 103 Early Hints\\r\\nLink: </a.css>; rel=preload\\r\\n\\r\\n')
  socket.end('HTTP/1.1 200 OK\\r\\nConnection: close, X-Hop\\r\\nConnection: X-Hop2\\r\\n' +
    'X-Hop: 1\\r\\nX-Hop2: 1\\r\\nX-Kept: 1\\r\\nContent-Length: 2\\r\\n\\r\\nok')
})).listen(Number(process.env.PORT), '127.0.0.1')`)

export const fnd = sharedFnd({ FND_MAX_REQUEST_SIZE: '2000000' })
beforeAll(async () => {
  await fnd.deploy('hints', earlyHintsProgram)
  const source = `export default { fetch: async request => new Response(await request.text(),
    { headers: { connection: 'x-hop', 'x-hop': '1', 'x-kept': '1' } }) }`
  await fnd.deploy('echo', { source })
})
