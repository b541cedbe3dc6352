import { bodyParser } from '@koa/bodyparser'
import Koa from 'koa'
import { connect, post, send } from './support/clients.js'
import { next, sample } from './support/observe.js'
import { serve } from './support/servers.js'
import { flood } from './support/streams.js'

function serveWith(handler) {
  const app = Object.assign(new Koa({ asyncLocalStorage: true }), { silent: true })
  return serve(
    app
      .use(bodyParser({ jsonLimit: 1000 }))
      .use(handler)
      .callback(),
  )
}

export default sample({
  async bodyLimit() {
    const body = JSON.stringify(['x'.repeat(2000)])
    return (await post(await serveWith(() => {}), 'application/json', body)).status
  },
  async contextAfterBody() {
    const url = await serveWith(context => {
      context.body = { isCurrent: context.app.currentContext === context }
    })
    return (await post(url, 'application/json', '{}')).text
  },
  async secureCookieWithoutTls() {
    const url = await serveWith(context => context.cookies.set('a', '1', { secure: true }))
    return (await send(url)).status
  },
  async streamIsClosedWithClient() {
    const { stream } = flood()
    const client = connect(await serveWith(context => Object.assign(context, { body: stream })))
    client.once('data', () => client.destroy()).write('GET / HTTP/1.1\r\nHost: a\r\n\r\n')
    await next(stream, 'close')
    return { hasEnded: stream.readableEnded }
  },
})
