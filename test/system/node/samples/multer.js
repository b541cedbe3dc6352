import express from 'express'
import multer from 'multer'
import { post } from './support/clients.js'
import { sample } from './support/observe.js'
import { serve } from './support/servers.js'
import { temporaryDir } from './support/streams.js'

const type = 'multipart/form-data; boundary=b'
const file = (name, content) =>
  `--b\r\nContent-Disposition: form-data; name="f"; filename="${name}"\r\n\r\n${content}\r\n`

async function upload(body) {
  const limits = { fileSize: 2 ** 20, files: 2 }
  const app = express().use(multer({ dest: await temporaryDir(), limits }).any())
  app.use(({ files }, response) => response.json(files.map(one => [one.originalname, one.size])))
  app.use((error, _request, response, _next) => response.json(error.code ?? error.message))
  const headers = { connection: 'keep-alive' }
  return JSON.parse((await post(await serve(app), type, body, headers)).text)
}

export default sample({
  large: () => upload(`${file('a.txt', 'x'.repeat(1_000_000))}--b--`),
  fileSize: () => upload(`${file('a.txt', 'x'.repeat(1_100_000))}--b--`),
  fileCount: () => upload(`${file('a.txt', 'x').repeat(3)}--b--`),
  truncated: () => upload(file('a.txt', 'x')),
  names: () => upload(`${file('../../a.txt', 'x')}${file('ä.txt', 'x')}--b--`),
})
