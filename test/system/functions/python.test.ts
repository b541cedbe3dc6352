/** A Python script deployed as a web server. Needs python3. */
import { expect, test } from 'bun:test'
import { deploy, fetchText } from '../long/platforms-setup.ts'

test('a script is bundled with its imports and called at $PORT, even on IPv6', async () => {
  const url = await deploy(
    {
      'app.py': `#!/usr/bin/env python3
import socket, http.server as h, helper
server = h.HTTPServer(('', 0), h.SimpleHTTPRequestHandler, False)
metrics = socket.socket()
metrics.bind(('', 9464))
server.socket = socket.create_server(('::', 8080), family=socket.AF_INET6)
metrics.listen()
server.serve_forever()`,
      'helper.py': `names = ['letter.txt', '.env', 'data/admin.token']`,
      'data/admin.token': '',
      'letter.txt': '',
      'other.txt': '',
      '.env': '',
    },
    'app.py',
    '--exec',
  )
  const names = (await fetchText(url))
    .match(/(?<=href=")[^"]+/g)
    ?.filter(name => name !== 'fnd.json')
  expect(names).toEqual(['app.py', 'helper.py', 'letter.txt'])
})
