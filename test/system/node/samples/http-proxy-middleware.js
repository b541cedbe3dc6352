import { once } from 'node:events'
import http from 'node:http'
import express from 'express'
import { createProxyMiddleware } from 'http-proxy-middleware'
import { WebSocket, WebSocketServer } from 'ws'
import { connect, post, send } from './support/clients.js'
import { defer, sample } from './support/observe.js'
import { closedPort, host, listen, serve, serveOrigin, serveTls } from './support/servers.js'
import { flood } from './support/streams.js'

function proxyTo(target, options) {
  return serve(express().use(createProxyMiddleware({ target, ...options })))
}

export default sample({
  async forwardedHeaders() {
    const url = await proxyTo(await serveOrigin(), { xfwd: true })
    const { headers, body } = JSON.parse((await post(url, 'text/plain', 'abc')).text)
    return [headers['x-forwarded-for'], headers['x-forwarded-proto'], body]
  },
  deadTarget: async () =>
    (await send(await proxyTo(`http://${host}:${await closedPort()}`))).status,
  async proxyTimeout() {
    return (await send(`${await proxyTo(await serveOrigin(), { proxyTimeout: 50 })}/silent`)).status
  },
  unknownCa: async ({ tls }) =>
    (await send(await proxyTo(await serveTls(tls.server), { secure: true }))).status,
  async backPressure() {
    const { stream, outcome } = flood()
    const url = await proxyTo(await serve((_, response) => stream.pipe(response)))
    connect(url).write('GET / HTTP/1.1\r\nHost: a\r\n\r\n')
    return outcome()
  },
  async webSocket() {
    const origin = http.createServer()
    new WebSocketServer({ server: origin }).on('connection', socket => socket.send('through'))
    const proxy = createProxyMiddleware({ target: `http://${host}:${await listen(origin)}` })
    const port = await listen(http.createServer().on('upgrade', proxy.upgrade))
    const client = new WebSocket(`ws://${host}:${port}`)
    defer(() => client.terminate())
    return `${await once(client, 'message')}`
  },
})
