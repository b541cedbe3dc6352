/** A web service that runs the sample which the path names, with the setup in the body. */
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'

async function respond(request, response) {
  if (request.method !== 'POST') return response.end()
  const { default: observe } = await import(`..${request.url}.js`)
  response.end(JSON.stringify(await observe(await json(request))))
}

createServer(respond).listen(process.env.PORT)
