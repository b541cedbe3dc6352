import { mkdir, writeFile } from 'node:fs/promises'
import express from 'express'
import { send } from './support/clients.js'
import { sample } from './support/observe.js'
import { serve } from './support/servers.js'
import { temporaryDir } from './support/streams.js'

async function get(path, headers = {}) {
  const dir = await temporaryDir()
  await mkdir(`${dir}/public`)
  await writeFile(`${dir}/public/a.txt`, '0123456789')
  await writeFile(`${dir}/private.txt`, 'private')
  const app = express().use(express.static(`${dir}/public`, { fallthrough: false }))
  app.use((error, _request, response, _next) => response.sendStatus(error.status))
  const { status, text } = await send(await serve(app), { path, headers })
  return `${status} ${text}`
}

export default sample({
  range: () => get('/a.txt', { range: 'bytes=2-4' }),
  impossibleRange: () => get('/a.txt', { range: 'bytes=20-' }),
  notModified: () => get('/a.txt', { 'if-none-match': '*' }),
  parentDirectory: () => get('/../private.txt'),
  encodedParent: () => get('/%2e%2e/private.txt'),
  nullByte: () => get('/a.txt%00'),
  invalidEscape: () => get('/%ff'),
})
