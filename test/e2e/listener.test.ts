/** Functions that create the socket of `FN_LISTENER` themselves. */
import { expect, test } from 'bun:test'
import { Fnd, programOf } from './fnd.ts'

/** Serves one connection, whatever it sends, as the simplest programs do. */
const slowListener = programOf(`
  const { readSync, writeSync } = require('node:fs')
  const { symbols: libc } = require('bun:ffi').dlopen('libc.so.6', {
    socket: { args: ['int', 'int', 'int'], returns: 'int' },
    bind: { args: ['int', 'ptr', 'int'], returns: 'int' },
    listen: { args: ['int', 'int'], returns: 'int' },
    accept: { args: ['int', 'ptr', 'ptr'], returns: 'int' },
  })
  const server = libc.socket(1, 1, 0)
  const address = Buffer.from('\\x01\\0' + process.env.FN_LISTENER.slice(5) + '\\0')
  libc.bind(server, address, address.length)
  Bun.sleepSync(100)
  libc.listen(server, 1)
  const call = libc.accept(server, null, null)
  readSync(call, Buffer.alloc(8192))
  writeSync(call, 'HTTP/1.1 200 OK\\r\\ncontent-length: 5\\r\\n\\r\\nfirst')
  Bun.sleepSync(60_000)`)

test('a call between bind and listen waits, and is the first connection', async () => {
  await using fnd = await Fnd.start()
  const { url } = await fnd.deploy('slow', slowListener)
  expect(await (await fetch(url)).text()).toBe('first')
})
