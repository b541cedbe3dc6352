/** Each program has its own network namespace, in which every port is free. */

import { expect, test } from 'bun:test'
import { noSignal, specOf } from '../../contract/driver.ts'
import { callTrigger, driver, output, testDir } from '../../runtime/forms-setup.ts'
import { until } from '../../until.ts'

const python = '/usr/bin/python3'

test('programs may all listen on the same port', async () => {
  const source = `#!${python}
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        print('asked for', self.path)
        body = (os.environ['NAME'] + ' ' + self.path).encode()
        self.send_response(200)
        self.send_header('Content-Length', str(len(body)))
        self.end_headers()
        self.wfile.write(body)
http.server.ThreadingHTTPServer(('', 8000), Handler).serve_forever()
`
  const image = testDir.bundle('python', 'app.py', { 'app.py': source }, 'program')
  const start = (name: string) =>
    driver.start(specOf(image, { env: { NAME: name } }), name, noSignal)
  const [one, two] = await Promise.all([start('one'), start('two')])
  expect((await callTrigger(one)).text).toBe('one /?a=1')
  expect((await callTrigger(two)).text).toBe('two /?a=1')
  await until(() => output.of('two', 'stdout').includes('asked for /'), 'the output is logged')
})
